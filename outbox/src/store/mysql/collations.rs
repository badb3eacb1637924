//! Finds the columns that a conversion of the whole database has changed, as with `ALTER TABLE … CONVERT TO CHARACTER SET utf8mb4`.
//! The statements compare topics as ASCII, and fail on such columns.

use outbox_migrations::{MYSQL, MYSQL_INSTALL};

use super::{
    super::{AlteredTable, Catalog as _, sql::block},
    Mysql,
};

/// The default collation of the tables whose other texts are compared byte for byte.
const BYTES: &str = "/*!80017 COLLATE utf8mb4_0900_bin */ /*M! COLLATE utf8mb4_nopad_bin */";

pub(super) async fn altered(store: &Mysql) -> Result<Vec<AlteredTable>, sqlx::Error> {
    let outbox = &store.outbox.settings().table;
    let mut connection = store.lend().await?;
    let found: Vec<(String, String)> = sqlx::query_as(block!("sql/catalog.sql", not_ascii))
        .bind(outbox.schema())
        .bind(outbox.name())
        .fetch_all(&mut *connection)
        .await?;
    connection.back();

    let mut altered = Vec::new();
    for (table, definition) in definitions() {
        let name = table.replacen("outbox", outbox.name(), 1);
        let ascii = Vec::from_iter(ascii_columns(definition));
        let is_altered = |column: &&str| {
            found
                .iter()
                .any(|altered| altered.0 == name && altered.1 == *column)
        };
        let columns: Vec<_> = ascii
            .iter()
            .map(|column| column.0)
            .filter(is_altered)
            .collect();
        if columns.is_empty() {
            continue;
        }
        let table = store.table_name(table);
        let mut repair = Vec::new();
        if definition.contains(BYTES) {
            repair.push(format!(
                "ALTER TABLE {table} CONVERT TO CHARACTER SET utf8mb4 {BYTES};"
            ));
        }
        let changes: Vec<_> = ascii
            .iter()
            .map(|column| format!("MODIFY {}", column.1))
            .collect();
        repair.push(format!("ALTER TABLE {table} {};", changes.join(", ")));
        altered.push(AlteredTable {
            table,
            columns,
            repair,
        });
    }
    Ok(altered)
}

/// The default name of each table, and the rest of the statement that creates it.
fn definitions() -> impl Iterator<Item = (&'static str, &'static str)> {
    let scripts = [MYSQL_INSTALL, MYSQL.inbox].into_iter();
    let tables = scripts.flat_map(|sql| sql.split("CREATE TABLE IF NOT EXISTS `").skip(1));
    tables.filter_map(|sql| sql.split(";\n").next()?.split_once('`'))
}

/// The name and the definition of each ASCII column.
fn ascii_columns(table: &'static str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = table.lines().filter(|line| line.contains("ascii_bin"));
    lines.filter_map(|line| {
        let definition = line.trim().trim_end_matches(',');
        let name = definition.split('`').nth(1)?;
        Some((name, definition.trim_end_matches(" PRIMARY KEY")))
    })
}
