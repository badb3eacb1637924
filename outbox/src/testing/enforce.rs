//! Makes a test fail if it changes a row without publishing the message that announces the change.

use serde_json::{Value as Json, json};

use crate::{DatabasePool, Error, Outbox, event::Messages, store};

/// Makes every transaction fail at its commit if it changes a row that `M` announces, and does not publish for that row's key.
///
/// `M` is a message with [`announces`](macro@crate::message), an [`Event`](macro@crate::Event) of such messages, or a tuple of either.
/// Call this function once for each test database, after your migrations, as the owner of the tables. It needs Postgres, and uses
/// the default [`Outbox`]. For another one, use [`enforce_in`].
///
/// **Never call it on a production database.** It installs triggers, which apply to all clients and stay when the test ends. A
/// later call replaces the rules of its own topics, and keeps the others. `DROP FUNCTION outbox_test_changed CASCADE` removes all rules.
///
/// ```no_run
/// #[outbox::message(topic = "orders.changed", announces(table = "orders", columns = ["status"]))]
/// struct OrderChanged {
///     #[outbox(key)]
///     id: i64,
/// }
///
/// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
/// outbox::testing::enforce::<OrderChanged>(pool).await?;
/// # Ok(())
/// # }
/// ```
///
/// # Rules
///
/// * An INSERT or DELETE needs one of the table's messages. Cascades count, and a TRUNCATE counts as a DELETE of each row.
/// * An UPDATE needs, for each announced column whose value changes, one of the messages that announce it. If the key changes, both
///   the old and the new key need a message. A row whose key is NULL needs none.
/// * The publish may come before or after the change. A duplicate or a replacement counts, and a rolled-back savepoint does not.
/// * `SET LOCAL outbox.enforce = off` exempts the rest of a transaction, for example a fixture or a cleanup. Without `LOCAL`, it
///   exempts the connection. A TRUNCATE of all tables, including `outbox_test_changes`, is exempt too.
///
/// # Limits
///
/// * A test that rolls back is not checked, unless it ends with `SET CONSTRAINTS ALL IMMEDIATE`. After that statement, a publish must
///   come before its change.
/// * Only the topic and the key are compared. One message covers all changes of its key in the transaction, even if the
///   transaction cancels it. A key column is compared as `to_jsonb` prints it, which pads `char(n)` and refuses `\u0000` in any column.
/// * A row that moves to another partition counts as a DELETE and an INSERT. After renaming a column, call the function again.
/// * With a driver other than sqlx 0.9, or with generated code, a duplicate *id* does not count while subscribers have copies of it.
/// * The triggers miss changes to tables that use `INHERITS`, and the TRUNCATE of a single partition that was created after the call.
///
/// # Errors
///
/// [`Error::is_config`] if the database is not Postgres, if a type announces nothing, or if a table or a column does not exist. Nothing is
/// installed then. [`Error::is_schema_mismatch`] if the outbox's tables are missing.
pub async fn enforce<M: Announces>(pool: &impl DatabasePool) -> Result<(), Error> {
    enforce_in::<M>(&Outbox::default(), pool).await
}

/// Like [`enforce`], for messages that are published to the given outbox.
///
/// # Errors
///
/// See [`enforce`].
pub async fn enforce_in<M: Announces>(
    outbox: &Outbox,
    pool: &impl DatabasePool,
) -> Result<(), Error> {
    let rules = Json::from(M::outbox_rules()?).to_string();
    let store = store::reach(outbox.prepared(), pool)?;
    store::check_format(&*store).await?;
    store.admin().enforce(&rules).await
}

/// The messages that [`enforce`] checks: a message, an event, or a tuple of up to twelve of these or of further tuples.
#[diagnostic::on_unimplemented(
    message = "`{Self}` does not announce the changes of a table",
    label = "neither a message, nor an event of messages, nor a tuple of these",
    note = "annotate the type with `#[outbox::message(topic = \"...\", announces(table = \"...\"))]`"
)]
pub trait Announces {
    /// One JSON object for each `announces` of each message.
    #[doc(hidden)]
    fn outbox_rules() -> Result<Vec<Json>, Error>;
}

#[diagnostic::do_not_recommend]
impl<M: Messages> Announces for M {
    fn outbox_rules() -> Result<Vec<Json>, Error> {
        let mut rules = Vec::new();
        for message in M::OUTBOX_TYPES.iter() {
            rules.extend(message.lineage.announces.iter().map(|changes| {
                json!({
                    "topic": message.topic,
                    "table": changes.table,
                    "columns": changes.columns,
                    "key": changes.key,
                    "operations": changes.operations,
                })
            }));
        }
        if rules.is_empty() {
            return Err(Error::config(format!(
                "`{}` announces no changes; add `announces(table = \"...\")` to `#[outbox::message]`",
                std::any::type_name::<M>()
            )));
        }
        Ok(rules)
    }
}

macro_rules! tuples {
    () => {};
    ($first:ident $($other:ident)*) => {
        #[diagnostic::do_not_recommend]
        impl<$first: Announces, $($other: Announces),*> Announces for ($first, $($other),*) {
            fn outbox_rules() -> Result<Vec<Json>, Error> {
                Ok([$first::outbox_rules()?, $($other::outbox_rules()?),*].concat())
            }
        }
        tuples!($($other)*);
    };
}

tuples!(A B C D E F G H I J K L);
