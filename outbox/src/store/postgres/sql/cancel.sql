-- name: select
-- Returns those of the listed rows that would be cancelled, and whether each blocks its key.
SELECT o.id, o.retry_at IS NOT NULL FROM "public"."outbox" AS o
WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[]))) AND {{is_cancellable}};

-- name: lock
SELECT o.id FROM "public"."outbox" AS o
WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[])))
FOR UPDATE SKIP LOCKED;

-- name: delete
-- A pending row that has a token is in flight in its lane.
DELETE FROM "public"."outbox" AS o
WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[]))) AND {{is_cancellable}} AND o.fencing_token IS NULL
RETURNING o.id;
