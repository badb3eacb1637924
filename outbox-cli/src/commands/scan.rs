//! `outbox find` without a topic, or by correlation id: a time-limited scan of the whole table.

use outbox::operator::Scan;
use serde_json::json;

use super::story::as_json;
use crate::{
    args,
    database::Database,
    failure::Failure,
    show::{ago, counted, cut, print, print_json, table, tell, time},
};

pub(super) async fn find(database: &Database, args: &args::Find) -> Result<(), Failure> {
    let mut scan = match (&args.by.key, &args.by.correlation_id) {
        (Some(key), _) => Scan::key(key),
        (None, Some(id)) => Scan::correlation_id(id),
        (None, None) => {
            let why =
                "--after continues a search; add the --key or --correlation-id of that search";
            return Err(Failure::Usage(why.to_owned()));
        }
    };
    if let Some(topic) = &args.topic {
        scan = scan.topic(topic);
    }
    let messages = database.outbox.messages(&database.handle);
    let found = messages.scan(&scan, args.after).await?;
    let mut progress = format!("searched {}", counted(found.looked_at, "message"));
    if let Some(reached) = found.reached {
        progress.push_str(&format!(", back to {}", time(reached)));
    }
    match found.next {
        Some(next) => progress.push_str(&format!(
            "; to continue, repeat the command with --after {next}"
        )),
        None => progress.push_str(", to the end of the table"),
    }
    // A script needs the cursor of an incomplete scan, even if nothing has matched yet.
    if found.messages.is_empty() && !(args.json && found.next.is_some()) {
        return Err(Failure::Nothing(format!("no message matches: {progress}")));
    }
    if args.json {
        return print_json(&json!({
            "messages": Vec::from_iter(found.messages.iter().map(as_json)),
            "looked_at": found.looked_at,
            "complete": found.next.is_none(),
            "next": found.next,
        }));
    }
    let rows = found.messages.iter().map(|story| {
        vec![
            story.id.to_string(),
            crate::show::handler(&story.topic).to_owned(),
            ago(story.created_at),
            cut(&story.standing.to_string(), 100),
        ]
    });
    print(&table(&["ID", "TOPIC", "AGE", "STATUS"], rows))?;
    tell(&progress);
    Ok(())
}
