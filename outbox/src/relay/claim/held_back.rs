//! Waits for the limits of handlers whose rows the relay could not claim.

use crate::relay::state::admission::Admission;

/// Waits until the limits of one of these routes allow another row to start.
pub(crate) async fn freed(admission: &Admission, held_back: &[usize]) {
    let routes = || held_back.iter().copied();
    let held_back = || routes().all(|route| !admission.wants_rows(route));
    while let ended = admission.slots.next_end()
        && held_back()
    {
        let refilled = routes().filter_map(|route| admission.refilled(route));
        let refilled = async {
            match refilled.min() {
                Some(wait) => tokio::time::sleep(wait).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = refilled => {}
            () = ended => {}
            () = admission.in_flight.left(held_back) => {}
        }
    }
}
