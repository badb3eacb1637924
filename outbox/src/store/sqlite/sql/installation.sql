-- name: outboxes
-- The schema and the name of each history table, and whether that schema is the default one.
SELECT 'main', name, true FROM main.sqlite_schema WHERE type = 'table' AND instr(sql, 'min_reader') ORDER BY name;

-- name: parts
-- The indexes of the message table, whose name is the second parameter.
SELECT name FROM main.sqlite_schema WHERE type = 'index' AND tbl_name = ?2;

-- name: running_relays
-- Works on every table format that has the register.
SELECT count(*) FROM "main"."outbox_relays" WHERE seen_at > {{now}} - ?1;
