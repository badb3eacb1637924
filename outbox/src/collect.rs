//! Collects iterators into vectors, with little code.
//!
//! In a debug build, `collect` emits about a dozen functions for each type of iterator, and the relay has hundreds of those.

pub(crate) trait CollectVec: IntoIterator + Sized {
    fn collect_vec(self) -> Vec<Self::Item> {
        let mut items = Vec::new();
        for item in self {
            items.push(item);
        }
        items
    }

    /// Stops at the first error.
    fn try_collect_vec<T, E>(self) -> Result<Vec<T>, E>
    where
        Self: IntoIterator<Item = Result<T, E>>,
    {
        let mut items = Vec::new();
        for item in self {
            items.push(item?);
        }
        Ok(items)
    }
}

impl<I: IntoIterator> CollectVec for I {}
