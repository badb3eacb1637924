-- name: outboxes
-- The schema and the name of each history table, and whether that schema is the default one.
SELECT n.nspname::text, c.relname::text, n.nspname = 'public'
FROM pg_attribute AS a JOIN pg_class AS c ON c.oid = a.attrelid JOIN pg_namespace AS n ON n.oid = c.relnamespace
WHERE a.attname = 'min_reader' AND c.relkind = 'r'
ORDER BY 1, 2;

-- name: parts
-- The valid indexes of the message table, and the function that two of them need.
SELECT c.relname::text FROM pg_index AS i JOIN pg_class AS c ON c.oid = i.indexrelid
WHERE i.indrelid = to_regclass('"public"."outbox"') AND i.indisvalid
UNION ALL
SELECT proname::text FROM pg_proc WHERE oid = to_regprocedure('"public"."outbox_queue_hash"(text, text)');

-- name: running_relays
-- Works on every table format that has the register.
SELECT count(*) FROM "public"."outbox_relays" WHERE seen_at > statement_timestamp() - $1 * interval '1 microsecond';
