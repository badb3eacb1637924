//! A private database server, which a test may stop and start.

use std::process::Command;

use crate::{Db, process::free_port};

/// A client program of the Postgres that the tests use, such as `pg_dump`, which refuses a newer server.
#[must_use]
pub fn postgres_tool(name: &str) -> Command {
    let folder = std::env::var_os("OUTBOX_POSTGRES_BIN").unwrap_or_default();
    Command::new(std::path::Path::new(&folder).join(name))
}

/// A private server; stopped and removed when dropped.
#[derive(Debug)]
pub struct Server {
    kind: Kind,
    folder: tempfile::TempDir,
    port: u16,
    settings: Vec<String>,
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    Postgres,
    Mariadb,
}

impl Server {
    /// Creates a server of this database's kind and starts it.
    ///
    /// # Panics
    ///
    /// If that fails, and for SQLite.
    #[must_use]
    pub fn like(db: &Db) -> Self {
        match db {
            Db::Postgres(_) => Self::started(),
            Db::Mysql(_) => Self::mariadb(&[]),
            Db::Sqlite(_) => panic!("SQLite has no server"),
        }
    }

    /// Creates a MariaDB with these settings, such as `max-allowed-packet=1M`, and starts it.
    ///
    /// # Panics
    ///
    /// If that fails.
    #[must_use]
    pub fn mariadb(settings: &[&str]) -> Self {
        Self::of(Kind::Mariadb, settings)
    }

    /// Creates a Postgres and starts it.
    ///
    /// # Panics
    ///
    /// If that fails.
    #[must_use]
    pub fn started() -> Self {
        Self::started_with(&[])
    }

    /// The same with these settings, such as `max_prepared_transactions=1`.
    ///
    /// # Panics
    ///
    /// If that fails.
    #[must_use]
    pub fn started_with(settings: &[&str]) -> Self {
        Self::of(Kind::Postgres, settings)
    }

    /// Creates a streaming replica of the Postgres at this port, and starts it.
    ///
    /// # Panics
    ///
    /// If that fails.
    #[must_use]
    pub fn replica_of(port: u16) -> Self {
        Self::replica_with(port, &[])
    }

    /// The same with these settings.
    ///
    /// # Panics
    ///
    /// If that fails.
    #[must_use]
    pub fn replica_with(port: u16, settings: &[&str]) -> Self {
        let settings = [&["synchronous_standby_names="], settings].concat();
        let mut server = Self::new(Kind::Postgres, &settings);
        server.run("replica", &[port.to_string()]);
        server.start();
        server
    }

    fn of(kind: Kind, settings: &[&str]) -> Self {
        let mut server = Self::new(kind, settings);
        server.start();
        server
    }

    fn new(kind: Kind, settings: &[&str]) -> Self {
        let folder = tempfile::Builder::new()
            .prefix("outbox-server")
            .tempdir()
            .expect("a temporary folder");
        Self {
            kind,
            folder,
            port: 0,
            settings: settings.iter().map(ToString::to_string).collect(),
        }
    }

    /// Creates a Galera cluster of three MariaDB nodes and starts it. The second and the third can be started again.
    ///
    /// # Panics
    ///
    /// If that fails.
    #[must_use]
    pub fn galera() -> [Self; 3] {
        let address = || format!("127.0.0.1:{}", free_port());
        let nodes = [address(), address(), address()];
        std::array::from_fn(|node| {
            let (own, others) = (&nodes[node], if node == 0 { "" } else { &nodes[0] });
            Self::mariadb(&[
                "wsrep-on=ON",
                "wsrep-provider=/usr/lib/galera/libgalera_smm.so",
                "binlog-format=ROW",
                "innodb-log-file-size=32M",
                &format!("wsrep-node-address={own}"),
                &format!("wsrep-node-name=node{node}"),
                &format!("wsrep-cluster-address=gcomm://{others}"),
                &format!("wsrep-sst-receive-address={}", address()),
                &format!(
                    "wsrep-provider-options=gmcast.listen_addr=tcp://{own};ist.recv_addr={};gcache.size=32M",
                    address()
                ),
            ])
        })
    }

    /// A handle to a database of the first node on each node, once all nodes have replicated it.
    pub async fn in_cluster(nodes: &[Self], db: &Db) -> Vec<Db> {
        let mut copies = Vec::new();
        for node in nodes {
            // A schema change waits for all earlier writes.
            let system = Db::open(&format!("{}/mysql", node.url())).await;
            system.execute("DROP DATABASE IF EXISTS nothing").await;
            copies.push(node.copy_of(db).await);
        }
        copies
    }

    /// The port on which the server listens, on 127.0.0.1.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// This server's replica of another server's database.
    pub async fn copy_of(&self, db: &Db) -> Db {
        let (_, port) = db.server();
        Db::open(
            &db.url()
                .replace(&format!(":{port}/"), &format!(":{}/", self.port)),
        )
        .await
    }

    /// Starts it again, on the port that it had.
    ///
    /// # Panics
    ///
    /// If that fails.
    pub fn start(&mut self) {
        self.port = self.run("start", &self.settings).parse().expect("a port");
    }

    /// Stops it as a crash would.
    ///
    /// # Panics
    ///
    /// If that fails.
    pub fn stop(&self) {
        self.run("stop", &[]);
    }

    /// The superuser's URL. On MariaDB it names no database.
    #[must_use]
    pub fn url(&self) -> String {
        match self.kind {
            Kind::Postgres => format!("postgres://postgres@127.0.0.1:{}/postgres", self.port),
            Kind::Mariadb => format!("mysql://root@127.0.0.1:{}", self.port),
        }
    }

    fn run(&self, what: &str, arguments: &[String]) -> String {
        let script = match self.kind {
            Kind::Postgres => concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/server"),
            Kind::Mariadb => concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/mariadb"),
        };
        let output = Command::new(script)
            .arg(what)
            .arg(self.folder.path())
            .args(arguments)
            .output()
            .expect("the script runs");
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{script} {what}: {text}");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
    }
}
