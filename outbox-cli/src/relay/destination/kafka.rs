//! `[kafka.NAME]`.

use outbox_kafka::{InvalidConfig, Kafka};
use rdkafka::ClientConfig;
use serde::Deserialize;

use super::{AnySink, template::Template};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    /// The librdkafka settings, such as `bootstrap.servers`. TOML reads an unquoted key with dots as nested tables.
    config: toml::Table,
    /// The Kafka topic. Defaults to the outbox topic.
    topic: Option<Template>,
    /// The CloudEvents `source` attribute.
    cloud_events: Option<String>,
}

impl Settings {
    pub(super) fn open(self) -> Result<Box<dyn AnySink>, String> {
        let mut kafka = with_config(self.config, Kafka::new)?;
        if let Some(topic) = self.topic {
            kafka = kafka.topic(move |of| topic.of(of));
        }
        if let Some(source) = self.cloud_events {
            kafka = kafka.cloud_events(source);
        }
        Ok(Box::new(kafka))
    }
}

/// Creates a sink or a source from the table `config`.
pub(crate) fn with_config<T>(
    table: toml::Table,
    new: impl FnOnce(ClientConfig) -> Result<T, InvalidConfig>,
) -> Result<T, String> {
    let mut config = ClientConfig::new();
    set(&mut config, "", table)?;
    if config.get("bootstrap.servers").is_none() {
        return Err("`config.bootstrap.servers` is missing".to_owned());
    }
    let wants_tls = ["security.protocol", "sasl.mechanism", "sasl.mechanisms"]
        .into_iter()
        .any(|name| config.get(name).is_some());
    new(config).map_err(|error| match wants_tls {
        true if !cfg!(feature = "kafka-ssl") => {
            format!("{error}; for TLS and SASL, reinstall the command with `--features kafka-ssl`")
        }
        _ => error.to_string(),
    })
}

fn set(config: &mut ClientConfig, before: &str, table: toml::Table) -> Result<(), String> {
    for (key, value) in table {
        let name = format!("{before}{key}");
        match value {
            toml::Value::Table(table) => set(config, &format!("{name}."), table)?,
            toml::Value::String(text) => drop(config.set(name, text)),
            toml::Value::Integer(number) => drop(config.set(name, number.to_string())),
            toml::Value::Float(number) => drop(config.set(name, number.to_string())),
            toml::Value::Boolean(yes) => drop(config.set(name, yes.to_string())),
            toml::Value::Array(_) | toml::Value::Datetime(_) => {
                return Err(format!(
                    "`config.{name}` must be a string, a number or a boolean"
                ));
            }
        }
    }
    Ok(())
}
