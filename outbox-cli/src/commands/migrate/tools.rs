//! `outbox migrate --print --for TOOL`.

use outbox::operator::{TABLE_FORMAT, TableChange};

use crate::{
    args::{Migrate, Tool},
    database::{Database, Pool},
    failure::Failure,
};

/// Replaces the empty function of Alembic's template, which would record a downgrade that did not happen.
const ALEMBIC_DOWNGRADE: &str = r#"

def downgrade():
    raise NotImplementedError("this revision of the outbox's tables is irreversible, because they may hold messages")
"#;

/// Returns the scripts that the arguments ask for, in the form that the tool reads.
pub(super) fn text(database: &Database, args: &Migrate, tool: Tool) -> Result<String, Failure> {
    if tool == Tool::Psql && matches!(database.pool, Pool::Mysql(_) | Pool::Sqlite(_)) {
        return Err(Failure::Usage(
            "`--for psql` needs a Postgres URL; use `--for plain` for the clients of other databases".to_owned(),
        ));
    }
    let mut scripts = Vec::new();
    for change in changes(args)? {
        scripts.push(database.outbox.script(&database.handle, change)?);
    }
    let sql = scripts.join("\n");
    Ok(match tool {
        Tool::Plain | Tool::Sqlx | Tool::Flyway => sql,
        Tool::Psql => format!(
            "\\set ON_ERROR_STOP on\n\nBEGIN;\n{}COMMIT;\n",
            scripts.join("COMMIT;\n\nBEGIN;\n")
        ),
        Tool::Alembic => format!(
            "{}\n\ndef upgrade():\n    for statement in OUTBOX_SQL:\n        op.execute(statement)\n{ALEMBIC_DOWNGRADE}",
            python_list(&sql)
        ),
        Tool::Django => format!(
            "{}\nMigration.operations = [*Migration.operations, migrations.RunSQL(OUTBOX_SQL)]\n",
            python_list(&sql)
        ),
    })
}

fn changes(args: &Migrate) -> Result<Vec<TableChange<'_>>, Failure> {
    let change = match &args.take_over {
        Some(table) => TableChange::TakeOver { table },
        None if args.inbox => TableChange::Inbox,
        None if args.end_transition => TableChange::EndTransition,
        None if args.from == 0 && args.to.is_none() => TableChange::Install,
        None => return upgrades(args.from, args.to),
    };
    Ok(vec![change])
}

fn upgrades(from: u32, to: Option<u32>) -> Result<Vec<TableChange<'static>>, Failure> {
    if from >= TABLE_FORMAT {
        return Err(Failure::Nothing(format!(
            "there is no table format after {from}; the latest that this command supports is {TABLE_FORMAT}"
        )));
    }
    let last = to.unwrap_or(TABLE_FORMAT);
    if from == 0 || last <= from || last > TABLE_FORMAT {
        return Err(Failure::Usage(format!(
            "there is no upgrade from table format {from} to {last}; give --from the tables' format, and --to a later one up to {TABLE_FORMAT}"
        )));
    }
    Ok((from + 1..=last)
        .map(|to| TableChange::Upgrade { to })
        .collect())
}

/// Most Python drivers run one statement at a time.
fn python_list(sql: &str) -> String {
    let items = statements(sql).join("\"\"\",\n    r\"\"\"\n");
    format!("\n\nOUTBOX_SQL = [\n    r\"\"\"\n{items}\"\"\",\n]\n")
}

/// Splits the library's scripts by their layout: a statement ends with its line, and the delimiters of a body begin or end a line.
fn statements(sql: &str) -> Vec<&str> {
    let mut statements = Vec::new();
    let mut start = 0;
    let mut end = 0;
    let mut end_of_body = None;
    for line in sql.split_inclusive('\n') {
        end += line.len();
        let line = line.trim_end();
        if line.trim_start().starts_with("--") || end_of_body.is_some_and(|last| line != last) {
            continue;
        }
        end_of_body = match line.rsplit(' ').next() {
            Some("$$") => Some("$$;"),
            Some("$body$") => Some("$body$;"),
            Some("BEGIN") => Some("END;"),
            _ => None,
        };
        if line.ends_with(';') {
            statements.push(sql[start..end].trim());
            start = end;
        }
    }
    statements
}
