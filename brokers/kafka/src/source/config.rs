//! The source's defaults for librdkafka, and the settings that it rejects.

use rdkafka::ClientConfig;

use crate::InvalidConfig;

/// Settings that decide whether records can be lost, with their safe values. The first value is the default.
const CHECKED: [(&str, &[&str]); 2] = [
    ("enable.auto.commit", &["false", "f", "0"]),
    // With `latest`, a group would skip the first records of every new partition.
    (
        "auto.offset.reset",
        &["earliest", "smallest", "beginning", "error"],
    ),
];

const DEFAULTS: [(&str, &str); 3] = [
    // These two limit the prefetched records of all partitions together.
    ("queued.min.messages", "10000"),
    ("queued.max.messages.kbytes", "16384"),
    // After reaching a limit, librdkafka would not fetch for a second, in which the queue runs empty.
    ("fetch.queue.backoff.ms", "50"),
];

/// Checks the application's configuration, and adds the defaults.
pub(super) fn complete(mut config: ClientConfig) -> Result<ClientConfig, InvalidConfig> {
    if config
        .get("group.id")
        .is_none_or(|group| group.trim().is_empty())
    {
        return Err(InvalidConfig::NoGroup);
    }
    for (name, safe) in CHECKED {
        // librdkafka also accepts per-topic settings with a prefix.
        let alias = format!("topic.{name}");
        let values = [config.get(name), config.get(&alias)];
        let is_safe = |value: &str| safe.iter().any(|safe| safe.eq_ignore_ascii_case(value));
        if !values.into_iter().flatten().all(is_safe) {
            return Err(InvalidConfig::LosesRecords {
                name,
                safe: safe[0],
            });
        }
        let value = values
            .into_iter()
            .flatten()
            .next()
            .unwrap_or(safe[0])
            .to_owned();
        config.set(name, value);
    }
    for (name, value) in DEFAULTS {
        if config.get(name).is_none() {
            config.set(name, value);
        }
    }
    // The end of a partition would arrive as an error.
    config.set("enable.partition.eof", "false");
    config.create_native_config()?;
    Ok(config)
}
