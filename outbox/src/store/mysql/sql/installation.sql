-- name: outboxes
-- The database and the name of each history table, and whether that database is the default one. Binds the outbox's database.
SELECT CAST(table_schema AS CHAR), CAST(table_name AS CHAR), table_schema = DATABASE()
FROM information_schema.columns
WHERE table_schema = IFNULL(?1, DATABASE()) AND column_name = 'min_reader'
ORDER BY 1, 2;

-- name: parts
-- The indexes of the message table. Binds its database and its name.
SELECT DISTINCT CAST(index_name AS CHAR) FROM information_schema.statistics WHERE table_schema = IFNULL(?1, DATABASE()) AND table_name = ?2;

-- name: running_relays
-- Works on every table format that has the register.
SELECT COUNT(*) FROM `outbox_relays` WHERE seen_at > UTC_TIMESTAMP(6) - INTERVAL ?1 MICROSECOND;
