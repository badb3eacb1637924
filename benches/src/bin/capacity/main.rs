//! How many relays, connections and databases a rate of messages takes; the manual's page "Capacity" explains it.

mod measure;
mod simulation;

use std::error::Error;

use outbox_benches::table::{number, print};

use crate::simulation::{Constants, Layout, simulate};

const USAGE: &str = "usage: capacity measure [ROUNDS]; or capacity plan HANDLER_MS CONCURRENCY PROCESSORS STATEMENT ROW RELAY PUBLISH, \
    with numbers above zero";

/// Of a server's processors, the outbox gets this part. Relays work at this part of what they could.
const LOAD: f64 = 0.5;

/// More relays on one topic wait for each other's locks, which the simulation does not know.
const MOST_RELAYS: usize = 8;

/// To claim, to settle, to renew, and to listen.
const CONNECTIONS: usize = 4;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    match arguments.next().as_deref() {
        Some("measure") => {
            measure::run(arguments.next().map_or(Ok(5), |rounds| rounds.parse())?).await
        }
        Some("plan") => {
            let positive = |text: String| {
                let number = text.parse::<f64>().ok();
                number.filter(|number| number.is_finite() && *number > 0.0)
            };
            let numbers: Option<Vec<_>> = arguments.map(positive).collect();
            plan(numbers.ok_or(USAGE)?.try_into().map_err(|_| USAGE)?);
            Ok(())
        }
        _ => Err(USAGE.into()),
    }
}

fn plan(
    [
        handler,
        concurrency,
        processors,
        statement,
        row,
        relay,
        publish,
    ]: [f64; 7],
) {
    let constants = Constants {
        statement,
        row,
        relay,
        publish,
    };
    let layout = |relays| Layout {
        relays,
        concurrency: concurrency.ceil() as usize,
        handler: handler * 1e3,
        round_trip: 500.0,
        processors: processors * LOAD,
        is_one_machine: false,
    };
    let delivers =
        Vec::from_iter((1..=MOST_RELAYS).map(|relays| simulate(constants, layout(relays)) * LOAD));
    let rows = [1e4, 1e5, 1e6].map(|rate: f64| {
        let busy = rate * (publish + row) / 1e6;
        let databases = (busy / (processors * LOAD))
            .max(rate / delivers[MOST_RELAYS - 1])
            .ceil();
        let too_few = delivers
            .iter()
            .take_while(|delivers| **delivers < rate / databases)
            .count();
        // One more, which may fail.
        let relays = too_few + 2;
        vec![
            number(rate, 0),
            number(busy, 1),
            number(databases, 0),
            relays.to_string(),
            (relays * CONNECTIONS).to_string(),
        ]
    });
    let columns = [
        "messages/s",
        "busy processors of servers",
        "databases",
        "relays for each",
        "their connections to it",
    ];
    print("Capacity", &columns, &rows);
}
