//! `outbox migrate`.

use std::fmt::Write as _;

use crate::{
    args::Migrate,
    database::{Database, each},
    failure::Failure,
    show::print,
};

pub(crate) async fn migrate(database: &Database, args: &Migrate) -> Result<(), Failure> {
    let outbox = &database.outbox;
    if args.inbox && args.print {
        return print(&each!(database, pool => outbox.inbox_script(pool))?);
    }
    if args.inbox {
        each!(database, pool => outbox.migrate_inbox(pool).await)?;
        return print("the inbox table is ready");
    }
    if args.print {
        return print(&scripts(database, args.from)?);
    }
    if args.check {
        database.check().await?;
        let scripts = each!(database, pool => outbox.migration_scripts(pool))?;
        let latest = scripts.last().map_or(0, |script| script.version);
        print(&format!(
            "the tables are compatible with this command: table format {latest}, or a later compatible format"
        ))?;
        // A role that cannot purge the inbox can still run a relay, so this is only a warning.
        return match each!(database, pool => outbox.check_inbox(pool).await) {
            Err(error) if error.is_config() => print(&error.to_string()),
            checked => Ok(checked?),
        };
    }
    each!(database, pool => outbox.migrate(pool).await)?;
    print("the tables are up to date")
}

fn scripts(database: &Database, from: u32) -> Result<String, Failure> {
    let scripts = each!(database, pool => database.outbox.migration_scripts(pool))?;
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
        return Err(Failure::Nothing(format!(
            "there is no table format after {from}; the latest that this command supports is {}",
            scripts.last().map_or(0, |script| script.version)
        )));
    }
    Ok(text)
}
