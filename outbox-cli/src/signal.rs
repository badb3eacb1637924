//! The signals that stop a server.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::failure::Failure;

/// Whether the command has begun to wait for the signals itself.
static IS_AWAITED: AtomicBool = AtomicBool::new(false);

/// Returns a future that completes on Ctrl-C or SIGTERM.
pub(crate) fn stopped() -> Result<impl Future<Output = ()>, Failure> {
    IS_AWAITED.store(true, Ordering::Relaxed);
    signalled()
}

/// Runs a command, and returns `None` if a signal arrives before it has called [`stopped`]. The first process of a container ignores a
/// signal for which it has no handler.
pub(crate) async fn unless_stopped_early<T>(
    command: impl Future<Output = T>,
) -> Result<Option<T>, Failure> {
    let signalled = signalled()?;
    let stopped_early = async {
        signalled.await;
        if IS_AWAITED.load(Ordering::Relaxed) {
            std::future::pending().await
        }
    };
    Ok(tokio::select! {
        biased;
        () = stopped_early => None,
        result = command => Some(result),
    })
}

fn signalled() -> Result<impl Future<Output = ()>, Failure> {
    cfg_select! {
        unix => {
            use tokio::signal::unix::{SignalKind, signal};

            let mut interrupted = signal(SignalKind::interrupt())?;
            let mut terminated = signal(SignalKind::terminate())?;
            Ok(async move {
                tokio::select! {
                    _ = interrupted.recv() => {}
                    _ = terminated.recv() => {}
                }
            })
        }
        _ => Ok(async {
            let _ = tokio::signal::ctrl_c().await;
        }),
    }
}
