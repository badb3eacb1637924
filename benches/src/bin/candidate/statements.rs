//! Drains with the library's own claim and settle statements, and without the relay. No change to the relay's code can be faster.

use std::{error::Error, sync::Arc, time::Duration};

use futures_util::TryStreamExt as _;
use outbox_benches::contest::{Job, Stopwatch, Work};
use serde_json::Value;
use sqlx::{
    AssertSqlSafe, Encode, Executor as _, PgConnection, Postgres, Row as _, Type,
    encode::IsNull,
    error::BoxDynError,
    postgres::{PgArgumentBuffer, PgHasArrayType, PgTypeInfo, types::Oid},
};
use tokio::sync::mpsc;
use uuid::Uuid;

use crate::{
    by_hand::{self, TOPIC},
    orders,
    outbox::Settings,
};

const CLAIM: &str = include_str!("../../../../outbox/src/store/postgres/sql/claim.sql");
const FRAGMENTS: &str = include_str!("../../../../outbox/src/store/postgres/sql/fragments.sql");
const SETTLE: &str = include_str!("../../../../outbox/src/store/postgres/sql/settle.sql");

#[derive(Default)]
struct Batch {
    ids: Vec<Uuid>,
    tokens: Vec<Uuid>,
    addresses: Vec<Tid>,
}

pub(crate) async fn run(job: &Job) -> Result<Value, Box<dyn Error>> {
    let messages = match &job.work {
        Work::Setup | Work::Fill(_) => return crate::outbox::run(job, Settings::DEFAULT).await,
        Work::Drain(messages) => *messages,
        work => return Err(format!("the statements are not measured for {work:?}").into()),
    };
    let claim: Arc<str> = [named(CLAIM, "claim_many")?, named(CLAIM, "claimed")?]
        .join("\n")
        .replace("{{bytes}}", named(FRAGMENTS, "bytes")?)
        .replace("{{in_bound_route}}", named(FRAGMENTS, "in_bound_route")?)
        .into();
    let delete = named(SETTLE, "delete")?;
    let (mut settles, claimers) = (
        connect(job).await?,
        [connect(job).await?, connect(job).await?],
    );
    let watch = Stopwatch::start();
    let (handled, mut batches) = mpsc::channel(2);
    let tasks = claimers
        .map(|connection| tokio::spawn(claim_all(connection, Arc::clone(&claim), handled.clone())));
    drop(handled);
    let mut deleted = 0;
    while let Some(Batch {
        ids,
        tokens,
        addresses,
    }) = batches.recv().await
    {
        let missed = sqlx::query(delete).bind(&ids).bind(tokens).bind(addresses);
        deleted += (ids.len() - missed.fetch_all(&mut settles).await?.len()) as u64;
    }
    let done = watch.stop(messages);
    for task in tasks {
        task.await??;
    }
    match deleted == messages {
        true => Ok(done),
        false => Err(format!("{deleted} of {messages} messages were handled").into()),
    }
}

fn named(file: &'static str, name: &str) -> Result<&'static str, String> {
    let block = file.split_once(&format!("-- name: {name}\n"));
    let statement = block.and_then(|(_, rest)| rest.split(";\n").next());
    statement.ok_or_else(|| format!("the library has no statement `{name}`"))
}

/// Connects with a relay's planner settings.
async fn connect(job: &Job) -> Result<PgConnection, sqlx::Error> {
    let mut connection = by_hand::connect(job).await?;
    let settings = "SET enable_seqscan = off; SET enable_bitmapscan = off; SET enable_sort = off; SET jit = off";
    connection.execute(settings).await?;
    Ok(connection)
}

async fn claim_all(
    mut connection: PgConnection,
    claim: Arc<str>,
    handled: mpsc::Sender<Batch>,
) -> Result<(), sqlx::Error> {
    let (version, is_sealed, share, limit) = (1_i32, false, 0_i16, 1_000_i64);
    let (cutoff, relay, lease) = (None::<Time>, Uuid::new_v4(), Duration::from_secs(30));
    let (mut watermark, bytes) = (0_i64, 16_i64 << 20);
    loop {
        let (token, mut batch) = (Uuid::new_v4(), Batch::default());
        let mut rows = sqlx::query(AssertSqlSafe(Arc::clone(&claim)))
            .bind(TOPIC)
            .bind("")
            .bind(version)
            .bind(is_sealed)
            .bind(share)
            .bind(limit)
            .bind(cutoff)
            .bind(Time(watermark))
            .bind(token)
            .bind(relay)
            .bind(lease)
            .bind(bytes)
            .fetch(&mut connection);
        while let Some(row) = rows.try_next().await? {
            orders::handle(row.try_get_unchecked(2)?)?;
            watermark = watermark.max(row.try_get_unchecked(6)?);
            batch.ids.push(row.try_get(0)?);
            batch.tokens.push(token);
            batch.addresses.push(Tid(row.try_get_unchecked(14)?));
        }
        if batch.ids.is_empty() || handled.send(batch).await.is_err() {
            return Ok(());
        }
    }
}

/// A `timestamptz`, in its binary form: the microseconds since 2000.
#[derive(Clone, Copy)]
struct Time(i64);

impl Type<Postgres> for Time {
    fn type_info() -> PgTypeInfo {
        PgTypeInfo::with_oid(Oid(1_184))
    }
}

impl Encode<'_, Postgres> for Time {
    fn encode_by_ref(&self, buffer: &mut PgArgumentBuffer) -> Result<IsNull, BoxDynError> {
        Encode::<Postgres>::encode_by_ref(&self.0, buffer)
    }
}

/// A row's `ctid`, in its binary form.
struct Tid([u8; 6]);

impl Type<Postgres> for Tid {
    fn type_info() -> PgTypeInfo {
        PgTypeInfo::with_oid(Oid(27))
    }
}

impl PgHasArrayType for Tid {
    fn array_type_info() -> PgTypeInfo {
        PgTypeInfo::with_oid(Oid(1_010))
    }
}

impl Encode<'_, Postgres> for Tid {
    fn encode_by_ref(&self, buffer: &mut PgArgumentBuffer) -> Result<IsNull, BoxDynError> {
        buffer.extend_from_slice(&self.0);
        Ok(IsNull::No)
    }
}
