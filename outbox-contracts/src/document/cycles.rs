//! Finds the references that a validator would follow forever.

/// `edges[n]` lists the definitions that definition `n` applies to its own value, each with a label. Returns the labels of the edges
/// that close a cycle.
pub(super) fn closing<L>(edges: &[Vec<(usize, L)>]) -> Vec<&L> {
    let mut remaining = Vec::from_iter(edges.iter().map(|edges| edges.iter()));
    let mut is_open = vec![false; edges.len()];
    let mut found = Vec::new();
    for start in 0..edges.len() {
        // A chain of references can be too long for the call stack.
        let mut path = vec![start];
        while let Some(&last) = path.last() {
            is_open[last] = true;
            match remaining[last].next() {
                Some((next, label)) if is_open[*next] => found.push(label),
                Some((next, _)) => path.push(*next),
                None => {
                    is_open[last] = false;
                    path.pop();
                }
            }
        }
    }
    found
}
