-- name: insert
-- Binds `[[id, topic, version, key, payload, headers, delay, at, dedup_key], ...]`. A delay counts from this statement. A time in the
-- past is replaced by the current time.
INSERT INTO "public"."outbox"
    (id, topic, version, key, payload, headers, available_at, dedup_key, state, settled_at)
SELECT (row->>0)::uuid, row->>1, (row->>2)::int, row->>3, (row->>4)::json, (row->>5)::json,
    COALESCE(clock_timestamp() + (row->>6)::bigint * interval '1 microsecond',
        GREATEST(clock_timestamp(), timestamptz 'epoch' + (row->>7)::bigint * interval '1 microsecond')),
    row->>8, 'pending', NULL
FROM jsonb_array_elements($1::text::jsonb) WITH ORDINALITY AS message (row, n)
ORDER BY n ON CONFLICT DO NOTHING RETURNING id::text AS answer;

-- name: existing
-- Binds `[[id, topic, dedup_key], ...]`. The LIMIT makes the planner look up one row at a time. A row that waits in a lane is stored
-- as `processing` with the nil token, and is reported as `pending`.
SELECT json_build_array(o.id, o.topic, o.dedup_key, o.state)::text AS answer
FROM jsonb_array_elements($1::text::jsonb) AS message (row), LATERAL (
    SELECT id, topic, dedup_key, CASE WHEN fencing_token = '00000000-0000-0000-0000-000000000000' THEN 'pending' ELSE state END AS state
    FROM "public"."outbox" WHERE id = (row->>0)::uuid LIMIT 1
) AS o
UNION ALL
SELECT json_build_array(o.id, o.topic, o.dedup_key, o.state)::text
FROM jsonb_array_elements($1::text::jsonb) AS message (row), LATERAL (
    SELECT id, topic, dedup_key, state FROM "public"."outbox"
    WHERE topic = (row->>1) COLLATE "C" AND dedup_key = (row->>2) COLLATE "C"
    LIMIT 1
) AS o;

-- name: find_by_id
-- Binds `[id]`. Waits if the row is locked, and then holds the lock, so that the reported state stays true until the caller's
-- transaction ends.
SELECT json_build_array(id, state, topic)::text AS answer FROM "public"."outbox"
WHERE id = ($1::text::json->>0)::uuid
FOR UPDATE;

-- name: find_by_dedup_key
-- Binds `[topic, dedup_key]`.
SELECT json_build_array(id, state, topic)::text AS answer FROM "public"."outbox"
WHERE topic = ($1::text::json->>0) COLLATE "C" AND dedup_key = ($1::text::json->>1) COLLATE "C"
FOR UPDATE;

-- name: cancel
-- Binds `[id]`.
DELETE FROM "public"."outbox" WHERE id = ($1::text::json->>0)::uuid AND state = 'pending'
RETURNING id::text AS answer;

-- name: reschedule
-- Binds `[id, delay, at]`. A row that was left unsettled becomes due by `leased_until`, so that column moves too. If the message has
-- an expiry, it counts from the new due time.
UPDATE "public"."outbox" AS o
SET available_at = due.at, leased_until = CASE WHEN o.unsettled > 0 THEN due.at END,
    headers = CASE WHEN strpos(o.headers::text, '"outbox-expires"') > 0
        THEN regexp_replace(o.headers::text, '([{,]\s*"outbox-expires"\s*:\s*")([^"+]*\+)?',
            '\1' || GREATEST(extract(epoch FROM due.at - o.created_at), 0) || '+')::json ELSE o.headers END
FROM (SELECT (row->>0)::uuid AS id, COALESCE(clock_timestamp() + (row->>1)::bigint * interval '1 microsecond',
        GREATEST(clock_timestamp(), timestamptz 'epoch' + (row->>2)::bigint * interval '1 microsecond')) AS at
    FROM (SELECT $1::text::json AS row) AS message) AS due
WHERE o.id = due.id AND o.state = 'pending'
RETURNING o.id::text AS answer;

-- name: predecessor
-- Binds `[topic, dedup_key]`, and locks the row. Returns `[id, 1 if it was never attempted, headers, due, now]`. Both times are in
-- microseconds since the message was published.
SELECT json_build_array(id,
    (state = 'pending' AND attempts = 0 AND unsettled = 0 AND redrives = 0 AND settled_at IS NULL)::int, headers::text,
    (extract(epoch FROM available_at - created_at) * 1000000)::bigint,
    (extract(epoch FROM clock_timestamp() - created_at) * 1000000)::bigint)::text AS answer
FROM "public"."outbox"
WHERE topic = ($1::text::json->>0) COLLATE "C" AND dedup_key = ($1::text::json->>1) COLLATE "C"
FOR UPDATE;

-- name: replace
-- Binds `[id, version, key, payload, headers]`.
UPDATE "public"."outbox"
SET version = ($1::text::json->>1)::int, key = $1::text::json->>2, payload = ($1::text::json->>3)::json,
    headers = ($1::text::json->>4)::json
WHERE id = ($1::text::json->>0)::uuid AND state = 'pending' AND attempts = 0 AND redrives = 0 AND settled_at IS NULL
RETURNING id::text AS answer;

-- name: free_dedup_key
-- Binds `[id]`.
UPDATE "public"."outbox" SET dedup_key = NULL WHERE id = ($1::text::json->>0)::uuid
RETURNING id::text AS answer;

-- name: end_replacing
-- Binds `[id, ...]`.
UPDATE "public"."outbox" AS o SET dedup_key = NULL
WHERE o.id = ANY(ARRAY(SELECT value::uuid FROM json_array_elements_text($1::text::json)))
    AND strpos(o.headers::text, '"outbox-replaces":') > 0
RETURNING o.id::text AS answer;

-- name: waiting
-- Binds `[topic, version]`.
SELECT json_build_array(o.id, o.key, o.payload::text, o.headers::text, o.dedup_key,
    (extract(epoch FROM o.available_at - o.created_at) * 1000000)::bigint)::text AS answer
FROM (SELECT $1::text::json->>0 AS topic, ($1::text::json->>1)::int AS version) AS asked, "public"."outbox" AS o
WHERE (o.topic = asked.topic COLLATE "C" OR starts_with(o.topic, asked.topic || '/'))
    AND asked.version IN (o.version, CASE WHEN o.version BETWEEN 2140010000 AND 2141169999 THEN o.version % 10000 END)
    AND o.state IN ('pending', 'processing')
ORDER BY o.created_at, o.id;

-- name: settle
-- Binds `[id, token]`.
DELETE FROM "public"."outbox"
WHERE id = ($1::text::json->>0)::uuid AND fencing_token = ($1::text::json->>1)::uuid AND state = 'processing'
RETURNING id::text AS answer;

-- name: settle_and_keep
-- Binds `[id, token]`.
UPDATE "public"."outbox"
SET state = 'delivered', attempts = LEAST(attempts + (fencing_token = '00000000-0000-0000-0000-000000000000')::int, 2000000000),
    unsettled = 0, fencing_token = NULL, leased_until = NULL, settled_at = statement_timestamp()
WHERE id = ($1::text::json->>0)::uuid AND fencing_token = ($1::text::json->>1)::uuid AND state = 'processing'
RETURNING id::text AS answer;

-- name: stored_spellings
-- Binds `[consumer, [message, ...]]`. Returns the messages that have a row. The LIMIT keeps each lookup on both columns of the
-- primary key, whatever the table's statistics say.
SELECT found.message AS answer FROM json_array_elements_text($1::text::json->1) AS asked (message),
    LATERAL (SELECT i.message FROM "public"."outbox_inbox" AS i
        WHERE i.consumer = ($1::text::json->>0) COLLATE "C" AND i.message = asked.message COLLATE "C" LIMIT 1) AS found;

-- name: receive
-- Binds `[consumer, message, fingerprint, token]`. Waits for any other transaction that is handling the same message.
INSERT INTO "public"."outbox_inbox" (consumer, message, fingerprint)
SELECT row->>0, row->>1, row->>2 FROM (SELECT $1::text::json AS row) AS asked
ON CONFLICT DO NOTHING RETURNING 'first' AS answer;

-- name: received
-- Binds the same as `receive`. Returns `[0, fingerprint, result]`. Only MySQL uses the first element.
SELECT json_build_array(0, i.fingerprint, i.result)::text AS answer FROM "public"."outbox_inbox" AS i
WHERE i.consumer = ($1::text::json->>0) COLLATE "C" AND i.message = ($1::text::json->>1) COLLATE "C";

-- name: keep_result
-- Binds `[consumer, message, result]`.
UPDATE "public"."outbox_inbox" AS i SET result = $1::text::json->>2
WHERE i.consumer = ($1::text::json->>0) COLLATE "C" AND i.message = ($1::text::json->>1) COLLATE "C"
RETURNING 'kept' AS answer;

-- name: advance
-- Binds `[consumer, message, position, token]`. Returns a row if this position is beyond the stored one.
INSERT INTO "public"."outbox_inbox" AS i (consumer, message, position)
SELECT row->>0, row->>1, row->>2 FROM (SELECT $1::text::json AS row) AS asked
ON CONFLICT (consumer, message) DO UPDATE SET position = excluded.position, handled_at = clock_timestamp()
WHERE i.position < excluded.position
RETURNING 'newer' AS answer;

-- name: is_free
-- Binds `[consumer, message]`. If this returns true, it returns false in every other transaction until this one ends.
SELECT pg_try_advisory_xact_lock(hashtext($1::text::json->>0), hashtext($1::text::json->>1))::text AS answer;

-- name: subscribers
-- Binds `[topic]`. No subscriber can join or leave until this transaction ends.
SELECT name AS answer FROM "public"."outbox_subscribers"
WHERE topic = ($1::text::json->>0) COLLATE "C" ORDER BY topic, name FOR SHARE;

-- name: pause
-- Binds `[topic, reason]`.
INSERT INTO "public"."outbox_paused" (topic, reason)
SELECT $1::text::json->>0, $1::text::json->>1 ON CONFLICT DO NOTHING RETURNING topic AS answer;

-- name: lock_pause
-- Binds `[topic]`. Other transactions that add or remove a subscriber wait for this one.
SELECT json_build_array(reason)::text AS answer FROM "public"."outbox_paused"
WHERE topic = ($1::text::json->>0) COLLATE "C" FOR UPDATE;

-- name: change_pause
-- Binds `[topic, reason]`.
UPDATE "public"."outbox_paused" SET reason = $1::text::json->>1 WHERE topic = ($1::text::json->>0) COLLATE "C"
RETURNING topic AS answer;

-- name: end_pause
-- Binds `[topic]`.
DELETE FROM "public"."outbox_paused" WHERE topic = ($1::text::json->>0) COLLATE "C" RETURNING topic AS answer;

-- name: end_pauses
-- Binds `[reason]`.
DELETE FROM "public"."outbox_paused" WHERE reason = $1::text::json->>0 RETURNING topic AS answer;

-- name: wait
-- Binds `[topic/until, reason, microseconds]`.
INSERT INTO "public"."outbox_paused" AS p (topic, reason, paused_at)
SELECT row->>0, row->>1, statement_timestamp() + (row->>2)::bigint * interval '1 microsecond'
FROM (SELECT $1::text::json AS row) AS asked
ON CONFLICT (topic) DO UPDATE SET reason = excluded.reason, paused_at = excluded.paused_at
WHERE p.paused_at < excluded.paused_at RETURNING topic AS answer;

-- name: subscribe
-- Binds `[[topic, name], ...]`.
INSERT INTO "public"."outbox_subscribers" (topic, name)
SELECT row->>0, row->>1 FROM json_array_elements($1::text::json) AS asked (row)
ON CONFLICT DO NOTHING RETURNING name AS answer;

-- name: unsubscribe
-- Binds `[topic, name]`. A null name removes all subscribers of the topic.
DELETE FROM "public"."outbox_subscribers"
WHERE topic = ($1::text::json->>0) COLLATE "C" AND name = coalesce($1::text::json->>1, name) COLLATE "C"
RETURNING name AS answer;

-- name: copy
-- Binds `[[id, id of the copy, topic of the copy, message id, 1 to keep the dedup key], ...]`. The headers are edited as text, because
-- `jsonb` rejects \u0000.
INSERT INTO "public"."outbox" (id, topic, version, key, payload, headers, available_at, created_at, dedup_key)
SELECT (row->>1)::uuid, row->>2, o.version, o.key, o.payload, (CASE
        WHEN o.headers IS NULL OR o.headers::text ~ '^\s*\{\s*\}' THEN '{"outbox-message-id":"' || (row->>3) || '"}'
        ELSE regexp_replace(o.headers::text, '\}\s*$', ',"outbox-message-id":"' || (row->>3) || '"}') END)::json,
    o.available_at, o.created_at, CASE WHEN row->>4 = '1' THEN o.dedup_key END
FROM json_array_elements($1::text::json) WITH ORDINALITY AS asked (row, n), LATERAL (
    SELECT * FROM "public"."outbox" WHERE id = (row->>0)::uuid LIMIT 1
) AS o
ORDER BY n
ON CONFLICT DO NOTHING RETURNING id::text AS answer;

-- name: drop_repeated
-- Binds `[subscriber's topic, [id, ...]]`. A subscriber that still has a message with the same dedup key does not get another one.
DELETE FROM "public"."outbox" AS o
WHERE o.id = ANY(ARRAY(SELECT value::uuid FROM json_array_elements_text($1::text::json->1)))
    AND (SELECT last.id FROM "public"."outbox" AS last WHERE last.topic = (SELECT $1::text::json->>0) COLLATE "C"
        AND last.dedup_key = o.dedup_key COLLATE "C" LIMIT 1) IS NOT NULL
RETURNING o.id::text AS answer;

-- name: move_to
-- Binds `[new topic, [id, ...]]`. A row loses its dedup key if the key is already taken in the new topic.
UPDATE "public"."outbox" AS o SET topic = (SELECT $1::text::json->>0), dedup_key = CASE
    WHEN o.dedup_key IS NULL OR (SELECT last.id FROM "public"."outbox" AS last WHERE last.topic = (SELECT $1::text::json->>0) COLLATE "C"
        AND last.dedup_key = o.dedup_key COLLATE "C" LIMIT 1) IS NOT NULL THEN NULL ELSE o.dedup_key END,
    state = CASE WHEN o.fencing_token = '00000000-0000-0000-0000-000000000000' THEN 'pending' ELSE o.state END,
    unsettled = CASE WHEN o.fencing_token = '00000000-0000-0000-0000-000000000000' THEN 0 ELSE o.unsettled END,
    fencing_token = nullif(o.fencing_token, '00000000-0000-0000-0000-000000000000'),
    leased_until = CASE WHEN o.fencing_token = '00000000-0000-0000-0000-000000000000' THEN NULL ELSE o.leased_until END
WHERE o.id = ANY(ARRAY(SELECT value::uuid FROM json_array_elements_text($1::text::json->1)))
    AND (o.state <> 'processing' OR o.leased_until <= statement_timestamp())
RETURNING o.id::text AS answer;

-- name: drop_waiting
-- Binds `[id, ...]`.
DELETE FROM "public"."outbox" AS o
WHERE o.id = ANY(ARRAY(SELECT value::uuid FROM json_array_elements_text($1::text::json)))
    AND (o.state = 'pending' OR (o.state = 'processing' AND o.leased_until <= statement_timestamp()))
RETURNING o.id::text AS answer;

-- name: published_as
-- Binds `[since, [id, ...], until]`, in microseconds since 1970, where `until` may be null. For each row that was published in that
-- period, returns its id and the id of the original message.
SELECT json_build_array(o.id, coalesce(o.headers->>'outbox-message-id', o.id::text))::text AS answer
FROM "public"."outbox" AS o
WHERE o.id = ANY(ARRAY(SELECT value::uuid FROM json_array_elements_text($1::text::json->1)))
    AND o.created_at >= timestamptz 'epoch' + (SELECT ($1::text::json->>0)::bigint) * interval '1 microsecond'
    AND o.created_at <= coalesce(timestamptz 'epoch' + (SELECT ($1::text::json->>2)::bigint) * interval '1 microsecond', 'infinity');

-- name: last_ticks
-- Binds `[schedule, ...]`. Returns each name, the time up to which its ticks are processed (null for a new schedule), and the current
-- time, in microseconds since 1970. The rows of all stored schedules follow.
SELECT json_build_array(asked.name, (extract(epoch FROM duty.held_until) * 1000000)::bigint,
    (extract(epoch FROM statement_timestamp()) * 1000000)::bigint)::text AS answer
FROM json_array_elements_text($1::text::json) AS asked (name)
LEFT JOIN "public"."outbox_duties" AS duty ON duty.name = asked.name
UNION ALL
SELECT json_build_array(name, (extract(epoch FROM held_until) * 1000000)::bigint,
    (extract(epoch FROM statement_timestamp()) * 1000000)::bigint)::text
FROM "public"."outbox_duties" WHERE name LIKE '/schedule/%' OR name LIKE '/enabled/%';

-- name: first_ticks
-- Binds `[schedule, ...]`.
INSERT INTO "public"."outbox_duties" (name, holder, held_until)
SELECT asked.name, '00000000-0000-0000-0000-000000000000', statement_timestamp()
FROM json_array_elements_text($1::text::json) AS asked (name)
ON CONFLICT DO NOTHING RETURNING name AS answer;

-- name: tick
-- Binds `[schedule, from, to]`. Returns a row if no other relay has advanced the schedule in the meantime.
UPDATE "public"."outbox_duties"
SET held_until = timestamptz 'epoch' + ($1::text::json->>2)::bigint * interval '1 microsecond'
WHERE name = $1::text::json->>0
    AND held_until = timestamptz 'epoch' + ($1::text::json->>1)::bigint * interval '1 microsecond'
RETURNING name AS answer;
