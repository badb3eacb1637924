-- name: select
-- Returns those of the listed rows that would be retried.
SELECT o.id FROM "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1"
WHERE o.id IN (SELECT value FROM json_each(?1)) AND {{is_in_backoff}};

-- name: end_backoff
-- In a lane, the due time is the row's position, and the backoff is in `retry_at`.
UPDATE "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1"
SET available_at = iif(lane = 0, {{now}}, available_at), retry_at = iif(lane = 0, retry_at, {{now}})
WHERE o.id IN (SELECT value FROM json_each(?1)) AND {{is_in_backoff}};
