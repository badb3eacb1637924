//! `outbox adopt`.

use super::topics;
use crate::{
    args::Adopt,
    bulk::{Verb, confirm},
    database::Database,
    failure::Failure,
    show::{print, word},
};

pub(crate) async fn adopt(database: &Database, args: &Adopt) -> Result<(), Failure> {
    let name = word(&args.environment);
    let stats = topics::stats(database).await?;
    if stats.environment.as_ref() == Some(&args.environment) {
        return Err(Failure::Nothing(format!(
            "the tables already belong to {name}"
        )));
    }
    let waiting = stats.routes.iter().map(|route| route.pending()).sum();
    if waiting > 0 {
        let verb = Verb {
            does: "let relays deliver",
            done: "delivered",
            next: None,
        };
        confirm(&verb, waiting, args.yes)?;
    }
    database
        .outbox
        .adopt(&database.handle, &args.environment)
        .await?;
    let before = stats.environment.as_deref().map(word);
    print(&match before {
        Some(before) => format!("the tables belong to {name} (previously {before})"),
        None => format!("the tables belong to {name}"),
    })
}
