-- name: subscribers
-- No subscriber can leave until this transaction ends.
SELECT topic, subscriber, since FROM "public"."outbox_subscribers"
WHERE topic = $1 ORDER BY topic, subscriber
FOR SHARE;

-- name: keys
-- Describes the dedup keys of these messages, with a row for each earlier copy that holds the same key. The last column says whether that
-- copy is dead or past its period. Takes no locks. OFFSET makes the planner look up one key at a time.
SELECT o.id, o.late_replacements::bigint, o.message_id IS NULL, o.dedup_window_ms IS NOT NULL, o.follows, earlier.id, earlier.subscriber,
    earlier.state = 'dead' OR earlier.remembered_until <= statement_timestamp()
FROM unnest($1::uuid[]) AS asked (id)
CROSS JOIN LATERAL (SELECT id, topic, dedup_key, late_replacements, message_id, dedup_window_ms, follows
    FROM "public"."outbox" WHERE id = asked.id LIMIT 1) AS o
LEFT JOIN LATERAL (SELECT id, subscriber, state, remembered_until FROM "public"."outbox"
    WHERE topic = o.topic COLLATE "C" AND dedup_key = o.dedup_key COLLATE "C" OFFSET 0) AS earlier ON earlier.subscriber <> '';

-- name: undelivered_copies
-- Takes no locks.
SELECT o.id, o.subscriber, asked.id FROM unnest($1::uuid[]) AS asked (id),
    LATERAL (SELECT id, subscriber, state FROM "public"."outbox" WHERE message_id = asked.id OFFSET 0) AS o
WHERE o.state <> 'delivered';

-- name: lock_superseded
-- Returns each copy's id, and that of the running copy: itself, or the one that it follows.
SELECT o.id, CASE WHEN o.state = 'processing' THEN o.id WHEN o.attempts = 0 AND o.unsettled > 0 THEN o.follows END
FROM "public"."outbox" AS o WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[])))
FOR UPDATE SKIP LOCKED;

-- name: follow
-- Binds `[[id of a new copy, id of a running copy], ...]`. See `followers.sql`.
UPDATE "public"."outbox" AS o SET follows = (pair->>1)::uuid, unsettled = 1, leased_until = statement_timestamp()
FROM jsonb_array_elements($1::text::jsonb) AS asked (pair)
WHERE o.id = ANY(ARRAY[(pair->>0)::uuid]) AND o.state || '' = 'pending' AND o.attempts = 0 AND o.lane + 0 = 0;

-- name: free_dedup_keys
UPDATE "public"."outbox" AS o SET dedup_key = NULL WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[])))
RETURNING o.id;

-- name: take_places
-- Binds `[[id of a new copy, id of the copy that it supersedes], ...]`. If the earlier copy still waits for its first attempt, the new one
-- gets its due time. Otherwise a key that is replaced often would never reach the front of a backlog. The expiry stays at the same moment.
UPDATE "public"."outbox" AS o
SET available_at = earlier.available_at, expires_from = CASE WHEN o.expires_after_ms IS NOT NULL THEN earlier.available_at END,
    expires_after_ms = o.expires_after_ms + ceil(extract(epoch FROM o.expires_from - earlier.available_at) * 1000)::bigint
FROM jsonb_array_elements($1::text::jsonb) AS asked (pair), LATERAL (
    SELECT available_at, state, attempts, lane FROM "public"."outbox" WHERE id = (pair->>1)::uuid LIMIT 1
) AS earlier
WHERE o.id = ANY(ARRAY[(pair->>0)::uuid]) AND earlier.state = 'pending' AND earlier.attempts = 0 AND earlier.lane = 0
    AND earlier.available_at < o.available_at;

-- name: drop_superseded
DELETE FROM "public"."outbox" AS o WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[]))) AND o.state || '' = 'pending' AND o.lane + 0 = 0;

-- name: expire_superseded
-- A relay deletes an expired row instead of attempting it.
UPDATE "public"."outbox" AS o SET expires_after_ms = 0, on_expiry = 'delete'
WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[]))) AND o.state <> 'delivered';

-- name: copy
-- Binds `copies` and `subscribers_as_of`, and then three parallel arrays: the original's id, the copy's id, and the subscriber.
-- $6 is false if the copies are due now, because the original's due time may be another subscriber's backoff.
-- $7 says for each copy whether it gets the dedup key and its window.
-- A replay has no `copies`. A copy is skipped if its subscriber still has its id.
INSERT INTO "public"."outbox" (id, subscriber, topic, lane, version, sealed, share, seq, key, payload, headers, available_at,
    created_at, expires_from, expires_after_ms, on_expiry, message_id, copies, subscribers_as_of, dedup_key, late_replacements,
    dedup_window_ms, source, source_id)
SELECT asked.copy, asked.subscriber, o.topic, o.lane, o.version, o.sealed, o.share, o.seq, o.key, o.payload,
    o.headers, CASE WHEN $6 THEN o.available_at ELSE statement_timestamp() END,
    o.created_at, o.expires_from, o.expires_after_ms, o.on_expiry, coalesce(o.message_id, o.id), $1,
    timestamptz 'epoch' + $2 * interval '1 microsecond',
    CASE WHEN asked.has_key THEN o.dedup_key END, CASE WHEN asked.has_key THEN o.late_replacements END,
    CASE WHEN asked.has_key THEN o.dedup_window_ms END, o.source, o.source_id
FROM unnest($3::uuid[], $4::uuid[], $5::text[], $7::boolean[]) AS asked (id, copy, subscriber, has_key), LATERAL (
    SELECT * FROM "public"."outbox" WHERE id = asked.id LIMIT 1
) AS o
WHERE o.erased_at IS NULL AND o.remembered_until IS NULL
ON CONFLICT DO NOTHING;

-- name: to_stub
-- Like `remember` in `settle.sql`. A key from `replace` has no period, but `forget` in `purge.sql` leaves its stub while copies remain.
UPDATE "public"."outbox" AS o
SET state = 'delivered', copies = $2, unsettled = 0, fencing_token = NULL, leased_until = NULL, retry_at = NULL,
    lane = 0, blocked_key = 0, share = 0, payload = 'null', headers = NULL, errors = '[]', sealed = false,
    remembered_until = statement_timestamp() + LEAST(GREATEST(o.dedup_window_ms, 0), 3155760000000) * interval '1 millisecond',
    settled_at = statement_timestamp() + LEAST(GREATEST(o.dedup_window_ms, 0), 3155760000000) * interval '1 millisecond'
WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[]))) AND o.state || '' = 'pending' AND o.subscriber || '' = ''
RETURNING o.id;

-- name: to_unnamed
-- The concatenations keep the planner on the primary key.
UPDATE "public"."outbox" AS o
SET subscriber = '(unnamed)', blocked_key = 0, retry_at = NULL, unsettled = 0, leased_until = NULL, fencing_token = NULL,
    message_id = coalesce(o.message_id, o.id), copies = $2, subscribers_as_of = timestamptz 'epoch' + $3 * interval '1 microsecond'
WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[]))) AND o.state || '' = 'pending' AND o.subscriber || '' = ''
RETURNING o.id;

-- name: delete
DELETE FROM "public"."outbox" AS o
WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[]))) AND o.state || '' = 'pending' AND o.subscriber || '' = ''
RETURNING o.id;

-- name: block
-- Moves rows to the queue of their blocked key.
UPDATE "public"."outbox" AS o SET lane = $2, blocked_key = $3, fencing_token = NULL
WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[]))) AND o.state || '' = 'pending' AND o.subscriber || '' = '';
