//! The sink's defaults for librdkafka, and the settings that it rejects.

use rdkafka::{ClientConfig, producer::FutureProducer};

use crate::{InvalidConfig, context::Context};

// librdkafka has two names for each of these settings.
const ACKS: [&str; 2] = ["acks", "request.required.acks"];
const TIMEOUT: [&str; 2] = ["message.timeout.ms", "delivery.timeout.ms"];
const LINGER: [&str; 2] = ["linger.ms", "queue.buffering.max.ms"];

const MAX_BYTES: &str = "message.max.bytes";

/// Lets the broker decide whether a record is too large. A broker closes the connection instead if a request exceeds 100 MiB.
const LARGEST_RECORD: &str = "100000000";

/// librdkafka's own default for [`MAX_BYTES`], which also limits a batch.
const LARGEST_BATCH: u64 = 1_000_000;

const IDEMPOTENCE: &str = "enable.idempotence";

/// Adds the defaults to the application's configuration, and creates the first producer with the result.
pub(crate) fn complete(
    mut config: ClientConfig,
    context: &Context,
) -> Result<(ClientConfig, FutureProducer<Context>), InvalidConfig> {
    if let Some(acks) = values(&config, ACKS).find(|acks| is_zero(acks)) {
        return Err(InvalidConfig::Unacknowledged(acks.to_owned()));
    }
    // This timeout is shorter than the relay's timeout for a sink, so librdkafka gives up on a record before the relay does.
    for (names, value) in [(TIMEOUT, "30000"), (LINGER, "1")] {
        if values(&config, names).next().is_none() {
            config.set(names[0], value);
        }
    }
    if config.get(MAX_BYTES).is_none() {
        config.set(MAX_BYTES, LARGEST_RECORD);
        // A broker would reject larger batches of small records, which would then be sent one by one.
        let batch = config.get("batch.size").and_then(|size| size.parse().ok());
        if batch > Some(LARGEST_BATCH) {
            config.set("batch.size", LARGEST_BATCH.to_string());
        }
    }
    if config.get(IDEMPOTENCE).is_none() {
        let mut idempotent = config.clone();
        idempotent.set(IDEMPOTENCE, "true");
        match idempotent.create_with_context(context.clone()) {
            Ok(producer) => return Ok((idempotent, producer)),
            // An application that sets `acks` may use settings that are incompatible with idempotence, such as `acks=1`.
            Err(_) if values(&config, ACKS).next().is_some() => {}
            Err(error) => return Err(error.into()),
        }
    }
    let producer = config.create_with_context(context.clone())?;
    Ok((config, producer))
}

/// Whether the partitioner is librdkafka's default, which sends each record with an empty key to a random partition.
pub(crate) fn scatters_empty_keys(config: &ClientConfig) -> bool {
    values(config, ["partitioner"]).all(|name| name == "consistent_random")
}

/// The values of a setting under any of its names. librdkafka also accepts per-topic settings with the prefix `topic.`.
fn values<'c, const N: usize>(
    config: &'c ClientConfig,
    names: [&'static str; N],
) -> impl Iterator<Item = &'c str> {
    let spellings = names
        .into_iter()
        .flat_map(|name| [name.to_owned(), format!("topic.{name}")]);
    spellings.filter_map(|name| config.get(&name))
}

/// Lets librdkafka parse the value, because it also reads `00`, `-0` and `0x0` as zero.
fn is_zero(acks: &str) -> bool {
    let parsed = ClientConfig::new().set("acks", acks).create_native_config();
    parsed
        .and_then(|parsed| parsed.get("acks"))
        .is_ok_and(|acks| acks == "0")
}
