-- name: select
-- Returns those of the listed rows that would be cancelled, and whether each blocks its key.
SELECT o.id, o.retry_at IS NOT NULL FROM "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1"
WHERE o.id IN (SELECT value FROM json_each(?1)) AND {{is_cancellable}};

-- name: delete
DELETE FROM "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1"
WHERE o.id IN (SELECT value FROM json_each(?1)) AND {{is_cancellable}};
