//! `outbox purge`.

use crate::{
    args::Purge,
    bulk::{self, Verb},
    database::Database,
    failure::Failure,
};

pub(crate) async fn purge(database: &Database, args: &Purge) -> Result<(), Failure> {
    const VERB: Verb = Verb {
        does: "purge",
        done: "purged",
        next: None,
    };
    bulk::run(&VERB, &args.how, || {
        let mut purge = database.outbox.purge(&database.handle);
        if let Some(age) = args.what.delivered {
            purge = purge.delivered(age);
        }
        if let Some(age) = args.what.dead {
            purge = purge.dead(age);
        }
        if let Some(age) = args.what.inbox {
            purge = purge.inbox(age);
        }
        if let Some(age) = args.what.discarded {
            purge = purge.discarded(age);
        }
        if let Some(age) = args.what.journal {
            purge = purge.journal(age);
        }
        if let Some(topic) = &args.topic {
            purge = purge.topic(topic);
        }
        purge.run()
    })
    .await
}
