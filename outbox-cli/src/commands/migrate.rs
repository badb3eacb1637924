//! `outbox migrate`.

mod tools;

use std::fmt::Write as _;

use outbox::operator::TableChange;

use crate::{
    args::Migrate,
    database::{Database, Pool},
    failure::{Failure, lacks_tables},
    hint::{OUTBOX, with_options},
    show::{print, safe, tell},
};

pub(crate) async fn migrate(database: &Database, args: &Migrate) -> Result<(), Failure> {
    let outbox = &database.outbox;
    if let Some(tool) = args.tool {
        return print(&tools::text(database, args, tool)?);
    }
    if args.inbox && args.print {
        return print(&outbox.inbox_script(&database.handle)?);
    }
    if args.inbox {
        outbox.migrate_inbox(&database.handle).await?;
        return print("the inbox table is ready");
    }
    if args.print {
        return print(&sql(database, args)?);
    }
    if args.end_transition {
        return end_transition(database).await;
    }
    if args.check {
        database.check().await?;
        outbox.check_tables(&database.handle).await?;
        warn_about_setup(database).await;
        let latest = latest(database)?;
        print(&format!(
            "the tables are compatible with this command: table format {latest}, or a later compatible format"
        ))?;
        // A role that cannot purge the inbox can still run a relay, so this is only a warning.
        match outbox.check_inbox(&database.handle).await {
            Err(error) if error.is_config() => print(&error.to_string())?,
            checked => checked?,
        }
    } else {
        apply(database).await?;
    }
    // These are only notes, and a role that can check the format may not be able to read the other tables.
    if outbox
        .is_in_transition(&database.handle)
        .await
        .unwrap_or(false)
    {
        print(&with_options(
            "a transition is running, so publishers of older table formats still work; \
             once none is left, run `outbox migrate --end-transition`",
        ))?;
    }
    match outbox.check_capture(&database.handle).await {
        Err(error) if error.is_config() => print(&error.to_string()),
        _ => Ok(()),
    }
}

/// Migrates, and says what that has changed.
async fn apply(database: &Database) -> Result<(), Failure> {
    let outbox = &database.outbox;
    let table = &database.table;
    let before = outbox.check(&database.handle).await.err();
    outbox.migrate(&database.handle).await?;
    match outbox.check_tables(&database.handle).await {
        // A deploy that works without an index must not stop here.
        Err(error) if error.to_string().contains(" lacks indexes") => {
            tell(&format!("warning: {}", Failure::from(error).text()))
        }
        checked => checked?,
    }
    match before.filter(outbox::Error::is_schema_mismatch) {
        None => print("the tables are up to date"),
        Some(error) if lacks_tables(&error) => {
            let text = error.to_string();
            if let Some((others, _)) = text
                .split_once(", but there is ")
                .and_then(|(_, rest)| rest.split_once(';'))
            {
                tell(&format!(
                    "warning: this is a further outbox beside {others}; to use an existing one, pass its name as --table"
                ));
            }
            print(&format!("created the tables of the outbox `{table}`"))
        }
        Some(_) => print(&format!(
            "upgraded the tables of the outbox `{table}` to table format {}",
            latest(database)?
        )),
    }
}

/// The exit code is only about the tables, because a deploy may check them on a replica.
async fn warn_about_setup(database: &Database) {
    // On SQLite, the doctor would wait for the write lock.
    if let Pool::Sqlite(_) = database.pool {
        return;
    }
    for finding in database
        .outbox
        .doctor(&database.handle, &[])
        .await
        .unwrap_or_default()
    {
        if finding.is_error && ["read_only", "open_tables"].contains(&finding.check) {
            tell(&format!(
                "warning: {}; run `{OUTBOX} doctor`",
                safe(&finding.problem)
            ));
        }
    }
}

async fn end_transition(database: &Database) -> Result<(), Failure> {
    database.check().await?;
    match database.outbox.end_transition(&database.handle).await {
        Ok(true) => print("the transition has ended"),
        Ok(false) => print("no transition is running"),
        // The arguments are right, so a running relay is no usage error.
        Err(error) => Err(Failure::Failed(Failure::from(error).text().to_owned())),
    }
}

fn sql(database: &Database, args: &Migrate) -> Result<String, Failure> {
    let outbox = &database.outbox;
    let script = if args.down {
        outbox.down_script(&database.handle)?
    } else if args.end_transition {
        outbox.transition_end_script(&database.handle)?
    } else {
        return scripts(database, args.from);
    };
    Ok(format!("BEGIN;\n{script}COMMIT;\n"))
}

fn scripts(database: &Database, from: u32) -> Result<String, Failure> {
    let scripts = match from {
        0 => database.outbox.creation_scripts(&database.handle)?,
        _ => database.outbox.migration_scripts(&database.handle)?,
    };
    let mut text = String::new();
    for script in scripts.iter().filter(|script| script.version > from) {
        // Writing to a string can't fail.
        let _ = write!(
            text,
            "-- Table format {} of the outbox, usable by builds that support format {} or later.\nBEGIN;\n{}COMMIT;\n\n",
            script.version, script.min_reader, script.sql
        );
    }
    if text.is_empty() {
        return Err(no_later_format(from, latest(database)?));
    }
    let protection = database
        .outbox
        .script(&database.handle, TableChange::Protect { from })?;
    if from > 0 && !protection.is_empty() {
        let _ = write!(
            text,
            "-- The protection of the new tables.\nBEGIN;\n{protection}COMMIT;\n"
        );
    }
    Ok(text)
}

/// The newest table format that this command supports.
fn latest(database: &Database) -> Result<u32, Failure> {
    let scripts = database.outbox.migration_scripts(&database.handle)?;
    Ok(scripts.last().map_or(0, |script| script.version))
}

fn no_later_format(from: u32, latest: u32) -> Failure {
    Failure::Nothing(format!(
        "there is no table format after {from}; the latest that this command supports is {latest}"
    ))
}
