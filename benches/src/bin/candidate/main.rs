//! Does one job of the contest on the outbox, or by hand, in a process of its own:
//! `candidate NAME JOB URL [ARGUMENTS]`. Prints its result as one line of JSON.

mod by_hand;
mod fleet;
mod floor;
mod in_order;
mod in_turn;
mod minimal;
mod orders;
mod outbox;
mod statements;
mod tenant;

use std::error::Error;

use outbox_benches::{contest::Job, topics::Topics};

use crate::{by_hand::Message, in_order::Accounts, minimal::Wake};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let name = arguments.next().ok_or("which candidate?")?;
    let job = Job::parse(arguments)?;
    let done = match &*name {
        "orders-only" => by_hand::run(&job, Message::None).await?,
        "by-hand" => by_hand::run(&job, Message::Silent).await?,
        "by-hand-notifying" => by_hand::run(&job, Message::Notifying).await?,
        "minimal-notifying" => minimal::run(&job, Wake::Notifying).await?,
        "minimal" | "minimal-polling" => minimal::run(&job, Wake::Polling).await?,
        "floor" => floor::run(&job, Wake::Notifying, 1).await?,
        "floor-polling" => floor::run(&job, Wake::Polling, 1).await?,
        "floor-two-claimers" => floor::run(&job, Wake::Notifying, 2).await?,
        "statements-only" => statements::run(&job).await?,
        "in-turn" => in_turn::run(&job).await?,
        "outbox" => outbox::run(&job, outbox::Settings::BEST).await?,
        "outbox-ordered" => in_order::run(&job, Accounts::Many).await?,
        "outbox-ordered-one-key" => in_order::run(&job, Accounts::One).await?,
        "outbox-ordered-stuck-key" => in_order::run(&job, Accounts::ManyAndAStuckOne).await?,
        "outbox-one-tenant" => tenant::run(&job).await?,
        "outbox-default" => outbox::run(&job, outbox::Settings::DEFAULT).await?,
        "outbox-max-delay" => outbox::run(&job, outbox::Settings::DELAYED).await?,
        "outbox-silent" => outbox::run(&job, outbox::Settings::SILENT).await?,
        "fleet-one" => fleet::run(&job, Topics::One).await?,
        "fleet-plain" => fleet::run(&job, Topics::Plain).await?,
        "fleet-ordered" => fleet::run(&job, Topics::Ordered).await?,
        "fleet-enum" => fleet::run(&job, Topics::Enum).await?,
        "fleet-mixed" => fleet::run(&job, Topics::Mixed).await?,
        "fleet-mixed-320" => fleet::run(&job, Topics::Mixed320).await?,
        name => return Err(format!("there is no candidate `{name}`").into()),
    };
    println!("{done}");
    Ok(())
}
