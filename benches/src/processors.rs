//! The CPU time of processes and threads, from Linux's `/proc`.

use std::{fs, ops::Range, time::Duration};

use sqlx::PgConnection;

/// How much time of a processor a process has used so far, the children that it has waited for included.
/// `process` is a number, or `self`.
#[must_use]
pub fn cpu_time(process: &str) -> Duration {
    ticks(process, 11..15)
}

/// The sum of these fields of a process's `stat`, counted from its state.
fn ticks(process: &str, range: Range<usize>) -> Duration {
    // Ticks are hundredths of a second; see proc(5).
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    let fields = stat.rsplit_once(')').map_or("", |(_, fields)| fields);
    let ticks: u64 = fields
        .split_whitespace()
        .skip(range.start)
        .take(range.len())
        .filter_map(|ticks| ticks.parse::<u64>().ok())
        .sum();
    Duration::from_millis(ticks * 10)
}

/// The time of the threads that a process has now, to the nanosecond.
fn precise_cpu_time(process: &str) -> Duration {
    thread_times(process).map(|(_, time)| time).sum()
}

/// The id and the time of each thread that a process has now.
pub fn thread_times(process: &str) -> impl Iterator<Item = (u32, Duration)> + use<> {
    let threads = fs::read_dir(format!("/proc/{process}/task"))
        .into_iter()
        .flatten()
        .flatten();
    threads.filter_map(|thread| {
        let id = thread.file_name().to_str()?.parse().ok()?;
        let stat = fs::read_to_string(thread.path().join("schedstat")).ok()?;
        let nanos = stat.split_whitespace().next()?.parse().ok()?;
        Some((id, Duration::from_nanos(nanos)))
    })
}

/// That of a process with its children that still run, such as the sessions of a Postgres.
#[must_use]
pub fn cpu_time_of_all(process: &str) -> Duration {
    let children = children(process);
    let children = children.split_whitespace().map(cpu_time);
    cpu_time(process) + children.sum::<Duration>()
}

/// The time of a process and of its children except one, to the nanosecond. Children that have ended are known only to 10 ms.
#[must_use]
pub fn precise_cpu_time_of_all(process: &str, except: &str) -> Duration {
    let children = children(process);
    let running = children.split_whitespace().filter(|child| *child != except);
    let running: Duration = running.map(precise_cpu_time).sum();
    precise_cpu_time(process) + running + ticks(process, 13..15)
}

fn children(process: &str) -> String {
    fs::read_to_string(format!("/proc/{process}/task/{process}/children")).unwrap_or_default()
}

/// The process of this session's server, of which all sessions are children.
///
/// # Errors
///
/// If the server runs on another machine, or as a user whose files are hidden from this one.
pub async fn postmaster(session: &mut PgConnection) -> Result<String, sqlx::Error> {
    let folder: String = sqlx::query_scalar("SHOW data_directory")
        .fetch_one(session)
        .await?;
    let pid = fs::read_to_string(format!("{folder}/postmaster.pid"))?;
    Ok(pid.lines().next().unwrap_or_default().to_owned())
}
