//! Does the outbox keep its promises for as long as it runs? Publishers, four relays, a fault every
//! few seconds, and at the end an account of every message.
//!
//! ```text
//! benches/soak MINUTES
//! ```
//!
//! starts a Postgres for it and builds the relays' process, which must stand beside this program.
//!
//! The publishers commit about 300 messages a second, and roll back every eighth transaction. The relays reach the server through a
//! proxy. These are the faults:
//!
//! * A relay is killed with SIGKILL and replaced.
//! * A relay is suspended with SIGSTOP for up to 3 s longer than its lease.
//! * The server terminates some of the relays' sessions.
//! * All connections of the relays are cut.
//! * The relays' connections stop passing data, without an error.
//! * The relays' connections are cut, and new ones are refused for 1 to 3 s.
//!
//! At the end, the relays deliver the remaining messages without faults. The run fails if:
//!
//! * a committed message was not handled, or a rolled-back message was;
//! * a message was dead-lettered;
//! * a relay stopped by itself; or
//! * a message was handled again without a fault that explains it. A duplicate is explained if the process that first handled the message
//!   was killed or suspended, or if a connection fault began at least a quarter of a lease earlier.
//!
//! The program prints the recovery time for each kind of fault: the time from the start of the fault until the first message committed
//! after it has been handled. It also prints the relays' memory use, which should be the same in the first and last quarter of the run.
//! Every run makes the same random choices unless you set `OUTBOX_TEST_SEED` to another number. The seed is printed first.

mod account;
mod faults;
mod memory;
mod publishers;
mod relays;
mod report;

use std::{
    error::Error,
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use outbox_tests::{
    Db, Proxy, Rng,
    wait::{millis, secs},
};

use crate::{
    account::Account, faults::Injector, memory::Memory, publishers::Published, relays::Relays,
};

/// How long the relays may take, once nothing fails any more, for what is left.
const LONGEST_DRAIN: Duration = secs(180);

#[tokio::main]
async fn main() -> Result<ExitCode, Box<dyn Error>> {
    let minutes: f64 = match std::env::args().nth(1) {
        Some(minutes) => minutes.parse()?,
        None => return Err("how many minutes? benches/soak MINUTES".into()),
    };
    let end = Instant::now() + Duration::from_secs_f64(minutes * 60.0);
    let mut rng = Rng::from_env();
    let db = Db::postgres().await;
    let (server, port) = db.server();
    let proxy = Proxy::to(server, port).await;
    let memory = Memory::watching();
    let relays = Relays::start(db.url_through(&proxy), Arc::clone(&memory))?;

    let enough = Arc::new(AtomicBool::new(false));
    let publishers = publishers::start(&db, &mut rng, &enough);
    let progress = tokio::spawn(tell_of_each_minute(db.clone()));
    let mut injector = Injector::new(relays, proxy, db.clone(), rng);
    while Instant::now() < end {
        injector.inject().await;
    }
    enough.store(true, Ordering::Relaxed);
    let mut published = Published::default();
    for publisher in publishers {
        published.add(publisher.await?);
    }
    let drained = drain(&db).await;
    progress.abort();

    let (mut relays, faults) = injector.end();
    let account = Account::of(&published, &relays.entries(), &faults);
    let last = Last {
        ended: relays.ended(),
        dead: db.count("state = 'dead'").await,
        left: db.count("state <> 'dead'").await,
        drained,
    };
    report::print(&account, &last, &faults, relays.restarted);
    report::print_memory(&memory.stop(), relays.steady());
    let good = account.is_good() && last.is_good();
    if !good {
        report::print_course(&faults);
    }
    db.remove().await;
    Ok(if good {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// What is found at the end.
struct Last {
    /// Relays that ended by themselves.
    ended: usize,
    /// Dead letters.
    dead: i64,
    /// Messages that nobody delivered in time.
    left: i64,
    /// How long it took to deliver the rest.
    drained: Duration,
}

impl Last {
    fn is_good(&self) -> bool {
        (self.ended, self.dead, self.left) == (0, 0, 0)
    }
}

/// Waits until nothing is left to deliver; how long that took.
async fn drain(db: &Db) -> Duration {
    let start = Instant::now();
    while db.count("state <> 'dead'").await > 0 && start.elapsed() < LONGEST_DRAIN {
        tokio::time::sleep(millis(100)).await;
    }
    start.elapsed()
}

async fn tell_of_each_minute(db: Db) {
    let mut minutes = tokio::time::interval(secs(60));
    minutes.tick().await;
    for minute in 1..=u32::MAX {
        minutes.tick().await;
        let waiting = db.count("state <> 'dead'").await;
        eprintln!("after {minute} min: {waiting} messages are in the table");
    }
}
