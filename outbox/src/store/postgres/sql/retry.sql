-- name: select
-- Returns those of the listed rows that would be retried.
SELECT o.id FROM "public"."outbox" AS o
WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[]))) AND {{is_in_backoff}};

-- name: end_backoff
-- In a lane, the due time is the row's position, and the backoff is in `retry_at`.
UPDATE "public"."outbox" AS o
SET available_at = CASE WHEN o.lane = 0 THEN statement_timestamp() ELSE o.available_at END,
    retry_at = CASE WHEN o.lane = 0 THEN o.retry_at ELSE statement_timestamp() END
WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[]))) AND {{is_in_backoff}}
RETURNING o.id;
