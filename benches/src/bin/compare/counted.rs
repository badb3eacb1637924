//! The two halves of a drain for `benches/instructions`, which restarts the server under Valgrind between them.

use outbox::Relay;
use sqlx::PgPool;

use crate::{
    Result,
    cases::{Case, Side},
    database::Session,
    messages::Topics,
    worker,
};

pub(crate) async fn run(arguments: &[&str]) -> Result {
    match *arguments {
        ["fill", url, messages] => fill(url, messages.parse()?).await,
        ["backlog", url, messages] => drain(url, messages.parse()?, false).await,
        ["single", url, messages] => drain(url, messages.parse()?, true).await,
        _ => Err("usage: compare counted fill|backlog|single URL MESSAGES".into()),
    }
}

async fn fill(url: &str, messages: u64) -> Result {
    let side = Side::Library(Topics::Plain);
    worker::create_tables(side, url).await?;
    let mut session = Session::connect(url).await?;
    worker::fill(Case::named("drain-large")?, side, &mut session, messages).await?;
    session.execute("VACUUM ANALYZE").await.map(drop)
}

/// With `is_single`, each message has a claim and a settle of its own.
async fn drain(url: &str, messages: u64, is_single: bool) -> Result {
    let pool = PgPool::connect(url).await?;
    // A slow server makes a relay open spare connections at unpredictable times, and each of them plans its statements again.
    let mut relay = Relay::builder("bench", &pool, Topics::Plain.router()).max_connections(2);
    if is_single {
        relay = relay.concurrency(1).prefetch(1);
    }
    let delivered = relay.build().await?.drain().await?.delivered;
    if delivered != messages {
        return Err(format!("{delivered} of {messages} messages were delivered").into());
    }
    Ok(())
}
