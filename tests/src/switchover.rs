//! Imitates a provider's blue/green switchover: two servers have the same database, and one address leads to either.

use crate::{Db, Proxy, Server, each};

/// The old server and the address. The test's own database is the new one.
#[derive(Debug)]
pub struct Switchover {
    /// The database on the old server.
    pub old: Db,
    /// The database through the address.
    pub current: Db,
    /// The address. It leads to the old server at first.
    pub address: Proxy,
    new_port: u16,
    _server: Server,
}

impl Switchover {
    /// Starts the old server.
    pub async fn to(new: &Db) -> Self {
        let server = Server::like(new);
        let system = Db::open(&format!("{}{}", server.url(), new.pick("", "/mysql", ""))).await;
        system
            .execute(&format!("CREATE DATABASE {}", name(new)))
            .await;
        let old = server.copy_of(new).await;
        each!(old, pool => outbox::migrate(pool).await).expect("migrates");
        let (current, address) = old.behind_a_proxy().await;
        Self {
            old,
            current,
            address,
            new_port: new.server().1,
            _server: server,
        }
    }

    /// Changes the address as DNS does, which leaves the open connections on the old server.
    pub fn change_address(&self) {
        self.address.redirect(self.new_port);
    }
}

/// The name of the database on its server.
#[must_use]
pub fn name(db: &Db) -> String {
    db.url().rsplit('/').next().expect("a name").to_owned()
}

/// Sets a Postgres database read-only, or a whole MariaDB server.
pub async fn set_read_only(db: &Db, is_on: bool) {
    let sql = match db {
        Db::Mysql(_) => format!("SET GLOBAL read_only = {is_on}"),
        _ => format!(
            "BEGIN READ WRITE; ALTER DATABASE {} SET default_transaction_read_only = {is_on}; COMMIT",
            name(db)
        ),
    };
    db.execute(&sql).await;
}
