//! Database roles without superuser rights.

use outbox::operator::Role;
use uuid::Uuid;

use crate::{Db, each};

/// A role that can log in. Roles belong to the whole server, so each has a unique name.
pub struct TestRole {
    /// The name that `outbox grants` takes.
    pub name: String,
    /// The name in SQL.
    pub grantee: String,
    /// The test's database, as this role.
    pub db: Db,
}

impl TestRole {
    /// Creates a role without privileges.
    pub async fn new(db: &Db) -> Self {
        let user = format!("r{}", &Uuid::new_v4().simple().to_string()[..16]);
        let (name, grantee) = match db {
            Db::Mysql(_) => (format!("{user}@127.0.0.1"), format!("'{user}'@'127.0.0.1'")),
            _ => (user.clone(), user.clone()),
        };
        db.execute(&format!("CREATE USER {grantee}")).await;
        let url = db.url();
        let (scheme, _) = url.split_once("://").expect("the URL has a scheme");
        let (_, address) = url.split_once('@').expect("the URL has a user");
        let db = Db::open(&format!("{scheme}://{user}@{address}")).await;
        Self { name, grantee, db }
    }

    /// The kind of role that can publish in every way on this server.
    pub async fn publisher_kind(db: &Db) -> Role {
        if db
            .scalar("SELECT count(*) /*M! + 1 */ FROM outbox WHERE 1 = 0")
            .await
            == 1
        {
            Role::MariadbPublisher
        } else {
            Role::Publisher
        }
    }

    /// Creates a role with exactly the printed grants of these kinds, including any on the inbox, which it creates.
    pub async fn granted(db: &Db, kinds: &[Role]) -> Self {
        let (role, outbox) = (Self::new(db).await, db.outbox());
        each!(db, pool => outbox.migrate_inbox(pool).await).expect("creates the inbox");
        let grants = each!(db, pool => match kinds {
            [Role::Publisher | Role::MariadbPublisher] => outbox.grant_script(pool, kinds, &role.name),
            _ => outbox.grant_script_with_inbox(pool, kinds, &role.name),
        });
        db.execute(&grants.expect("prints the grants")).await;
        role
    }
}
