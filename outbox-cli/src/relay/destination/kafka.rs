//! `[kafka.NAME]`.

use futures_util::future::BoxFuture;
use outbox::{HandlerError, sink::Outgoing};
use outbox_kafka::{InvalidConfig, Kafka};
use rdkafka::{ClientConfig, config::RDKafkaLogLevel};
use serde::Deserialize;

use super::{AnySink, template::Template};
use crate::relay::tls::Tls;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    /// The librdkafka settings, such as `bootstrap.servers`. TOML reads an unquoted key with dots as nested tables.
    config: toml::Table,
    /// The Kafka topic. Defaults to the outbox topic.
    topic: Option<Template>,
    /// The CloudEvents `source` attribute.
    cloud_events: Option<String>,
    tls: Option<Tls>,
}

impl Settings {
    pub(super) fn open(self) -> Result<Box<dyn AnySink>, String> {
        let mut kafka = with_config(self.config, self.tls, Kafka::new)?;
        if let Some(topic) = self.topic {
            kafka = kafka.topic(move |of| topic.of(of));
        }
        if let Some(source) = self.cloud_events {
            kafka = kafka.cloud_events(source);
        }
        Ok(Box::new(Probed(kafka)))
    }
}

/// A sink whose probe names no topic, because a broker may create the topic that it is asked about.
struct Probed(Kafka);

impl AnySink for Probed {
    fn batch(&self) -> usize {
        self.0.batch()
    }

    fn check<'s>(&'s self, topic: &'s str) -> BoxFuture<'s, Result<(), HandlerError>> {
        self.0.check(topic)
    }

    fn deliver(&self, messages: Vec<Outgoing>) -> BoxFuture<'_, ()> {
        self.0.deliver(messages)
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), HandlerError>> {
        Box::pin(self.0.check_connection())
    }
}

/// Creates a sink or a source from the table `config`.
pub(crate) fn with_config<T>(
    table: toml::Table,
    tls: Option<Tls>,
    new: impl FnOnce(ClientConfig) -> Result<T, InvalidConfig>,
) -> Result<T, String> {
    let mut config = ClientConfig::new();
    // The default follows the logger, which is not installed yet, and would hide all warnings. `RUST_LOG` filters the lines later.
    config.set_log_level(RDKafkaLogLevel::Debug);
    set(&mut config, "", table)?;
    if config.get("bootstrap.servers").is_none() {
        return Err("`config.bootstrap.servers` is missing".to_owned());
    }
    if let Some(tls) = tls {
        set_tls(&mut config, &tls)?;
    }
    // A statically linked OpenSSL knows only where the system that built it keeps its CAs.
    let has_ca = ["ssl.ca.location", "ssl.ca.pem"]
        .iter()
        .any(|name| config.get(name).is_some())
        || ["SSL_CERT_FILE", "SSL_CERT_DIR"]
            .iter()
            .any(|name| std::env::var_os(name).is_some());
    if cfg!(all(feature = "kafka-ssl", target_os = "linux")) && !has_ca {
        config.set("ssl.ca.location", "probe");
    }
    let wants_tls = ["security.protocol", "sasl.mechanism", "sasl.mechanisms"]
        .into_iter()
        .any(|name| config.get(name).is_some());
    new(config).map_err(|error| {
        let (purpose, feature) =
            if !cfg!(feature = "kafka-compression") && error.to_string().contains("compression.") {
                ("gzip and zstd", "kafka-compression")
            } else if wants_tls && !cfg!(feature = "kafka-ssl") {
                ("TLS and SASL", "kafka-ssl")
            } else {
                return error.to_string();
            };
        format!("{error}; for {purpose}, reinstall the command with `--features {feature}`")
    })
}

fn set_tls(config: &mut ClientConfig, tls: &Tls) -> Result<(), String> {
    let certificates = tls.read()?;
    let (chain, key) = certificates.identity.unzip();
    for (name, pem) in [
        ("ca", certificates.ca),
        ("certificate", chain),
        ("key", key),
    ] {
        let Some(pem) = pem else { continue };
        let names = ["pem", "location"].map(|form| format!("ssl.{name}.{form}"));
        if let Some(twice) = names.iter().find(|name| config.get(name).is_some()) {
            return Err(format!(
                "`tls` and `config.{twice}` set the same thing; remove one"
            ));
        }
        config.set(&names[0], pem);
    }
    if config.get("security.protocol").is_none() {
        let logs_in = config
            .config_map()
            .keys()
            .any(|name| name.starts_with("sasl."));
        config.set(
            "security.protocol",
            if logs_in { "sasl_ssl" } else { "ssl" },
        );
    }
    Ok(())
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
