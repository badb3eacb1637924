//! A private NATS server, with the backlog in a stream on disk.

use std::{net::TcpListener, process::Stdio, time::Duration};

use async_nats::{
    ConnectOptions, HeaderMap,
    jetstream::{self, Context, stream::Config},
};
use outbox::Message as _;
use outbox_benches::mix;
use tokio::process::{Child, Command};
use uuid::Uuid;

use crate::{Failure, relay::Changed};

pub(crate) const STREAM: &str = "accounts";
pub(crate) const CONSUMER: &str = "receiver";

/// Brings a payload to about a hundred bytes.
const NOTE: &str = "three teapots; please ring twice, because the bell is broken";

pub(crate) struct Nats {
    pub(crate) address: String,
    context: Context,
    server: Child,
    _folder: tempfile::TempDir,
}

impl Nats {
    pub(crate) async fn start() -> Result<Self, Failure> {
        let folder = tempfile::tempdir()?;
        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let server = Command::new("nats-server")
            .args(["-a", "127.0.0.1", "-p", &port.to_string(), "-js", "-sd"])
            .arg(folder.path())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| format!("cannot start nats-server: {error}"))?;
        let address = format!("127.0.0.1:{port}");
        let options = ConnectOptions::new().retry_on_initial_connect();
        let mut context = jetstream::new(options.connect(&address).await?);
        context.set_timeout(Duration::from_secs(30));
        let stream = Config {
            name: STREAM.to_owned(),
            subjects: vec![Changed::TOPIC.to_owned()],
            ..Config::default()
        };
        context.create_stream(stream).await?;
        Ok(Self {
            address,
            context,
            server,
            _folder: folder,
        })
    }

    pub(crate) fn version(&self) -> String {
        self.context.client().server_info().version
    }

    pub(crate) fn process_id(&self) -> String {
        self.server.id().unwrap_or_default().to_string()
    }

    /// Replaces the stream's contents with messages of random keys, in the format of the NATS sink.
    pub(crate) async fn fill(&self, messages: usize, keys: usize) -> Result<(), Failure> {
        self.context.get_stream(STREAM).await?.purge().await?;
        let (last, mut sent) = (messages as u64, Vec::new());
        for number in 1..=last {
            let (account, note) = (mix(number) % keys as u64, NOTE.to_owned());
            let id = Uuid::now_v7().to_string();
            let mut headers = HeaderMap::new();
            headers.insert("Nats-Msg-Id", id.as_str());
            headers.insert("outbox-message-id", id);
            headers.insert("outbox-topic", Changed::TOPIC);
            headers.insert("version", "1");
            headers.insert("key", account.to_string());
            let payload = serde_json::to_vec(&Changed {
                account,
                number,
                note,
            })?;
            sent.push(
                self.context
                    .publish_with_headers(Changed::TOPIC, headers, payload.into())
                    .await?,
            );
            if sent.len() == 1_000 || number == last {
                for stored in sent.drain(..) {
                    stored.await?;
                }
            }
        }
        Ok(())
    }

    /// Makes the next candidate start at the first message.
    pub(crate) async fn delete_consumer(&self) -> Result<(), Failure> {
        self.context
            .delete_consumer_from_stream(CONSUMER, STREAM)
            .await?;
        Ok(())
    }
}
