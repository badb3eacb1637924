-- name: insert
-- Binds `[[id, topic, version, key, payload, headers, delay, at, dedup_key, token, lane, sealed, share, expires_after_ms, on_expiry,
-- late_replacements, dedup_window_ms], ...]`. A delay counts from this statement. A time in the past becomes the current time.
--
-- A row in a lane gets a fencing token, so that a claim does not have to update it. Relays rely on the transaction having its id
-- before such a row's due time is read from the clock.
--
-- A row is also skipped if subscribers' copies have its id, or hold its dedup key; see `Envelope::has_period`.
INSERT INTO "public"."outbox"
    (id, topic, version, key, payload, headers, available_at, dedup_key, fencing_token, lane, sealed, share, expires_from,
        expires_after_ms, on_expiry, late_replacements, dedup_window_ms, state, settled_at)
SELECT (row->>0)::uuid, row->>1, (row->>2)::int, row->>3, (row->>4)::json, (row->>5)::json, due, row->>8,
    CASE WHEN row->>10 <> '0' THEN gen_random_uuid() END, (row->>10)::smallint, row->>11 = '1', (row->>12)::smallint,
    CASE WHEN row->>13 IS NOT NULL THEN due END, (row->>13)::bigint, row->>14, (row->>15)::int, (row->>16)::bigint, <<state>>
FROM (
    SELECT row, n, COALESCE(
        CASE WHEN pg_current_xact_id() IS NOT NULL THEN clock_timestamp() END + (row->>6)::bigint * interval '1 microsecond',
        GREATEST(clock_timestamp(), timestamptz 'epoch' + (row->>7)::bigint * interval '1 microsecond')) AS due
    FROM jsonb_array_elements($1::text::jsonb) WITH ORDINALITY AS message (row, n)) AS message
WHERE (SELECT copy.id FROM "public"."outbox" AS copy WHERE copy.message_id = (row->>0)::uuid LIMIT 1) IS NULL
    AND (row->>16 IS NULL OR (
        SELECT count(*) FILTER (WHERE held.state <> 'dead') >= max(held.copies)
        FROM "public"."outbox" AS held
        WHERE held.topic = (row->>1) COLLATE "C" AND held.dedup_key = (row->>8) COLLATE "C" AND held.subscriber > '') IS NOT TRUE)
ORDER BY n ON CONFLICT DO NOTHING RETURNING id::text AS answer;

-- name: existing
-- Binds `[[id, topic, dedup_key, 1 if the key has a period], ...]`. The LIMIT makes the planner look up one row at a time.
SELECT json_build_array(o.id, o.topic, o.dedup_key, o.state)::text AS answer
FROM jsonb_array_elements($1::text::jsonb) AS message (row), LATERAL (
    SELECT id, topic, CASE WHEN subscriber = '' THEN dedup_key END AS dedup_key, state
    FROM "public"."outbox" WHERE id = (row->>0)::uuid LIMIT 1
) AS o
UNION ALL
SELECT json_build_array(o.id, o.topic, o.dedup_key, o.state)::text
FROM jsonb_array_elements($1::text::jsonb) AS message (row), LATERAL (
    SELECT CASE WHEN subscriber = '' THEN id ELSE coalesce(message_id, id) END AS id, topic, dedup_key, state FROM "public"."outbox"
    WHERE topic = (row->>1) COLLATE "C" AND dedup_key = (row->>2) COLLATE "C" AND (subscriber = '' OR row->>3 = '1' AND state <> 'dead')
    ORDER BY subscriber <> '', state <> 'delivered'
    LIMIT 1
) AS o;

-- name: existing_copies
-- Binds the same as `existing`, and answers in the same form with the published id.
SELECT json_build_array(o.message_id, o.topic, NULL, o.state)::text AS answer
FROM jsonb_array_elements($1::text::jsonb) AS message (row), LATERAL (
    SELECT message_id, topic, state FROM "public"."outbox" WHERE message_id = (row->>0)::uuid LIMIT 1
) AS o;

-- name: unwritten
-- Binds `[id, topic, dedup_key]`. Finds the published message if it has not been updated since it was published to a lane.
SELECT id::text AS answer FROM "public"."outbox"
WHERE id = ($1::text::json->>0)::uuid AND state || '' = 'pending' AND fencing_token IS NOT NULL
UNION ALL
SELECT id::text FROM "public"."outbox"
WHERE topic = ($1::text::json->>1) COLLATE "C" AND dedup_key = ($1::text::json->>2) COLLATE "C" AND subscriber = ''
    AND state || '' = 'pending' AND fencing_token IS NOT NULL;

-- name: from_lanes
-- Binds `[id]`. Turns such a row into an ordinary pending row, unless it is in flight. Locking its lane keeps more rows from being
-- claimed. A claim that is already running detects the change through `held_until`. If no relay has held the lane yet, its row is
-- inserted, so that the first relay waits too.
WITH lanes AS (
    INSERT INTO "public"."outbox_lanes" AS l (topic, subscriber, lane, holder, held_until)
    SELECT o.topic, o.subscriber, o.lane, '00000000-0000-0000-0000-000000000000', timestamptz 'epoch'
    FROM "public"."outbox" AS o WHERE o.id = ($1::text::json->>0)::uuid
    ON CONFLICT (topic, subscriber, lane) DO UPDATE SET held_until = l.held_until + interval '1 microsecond'
    RETURNING l.in_flight
)
UPDATE "public"."outbox" AS o SET fencing_token = NULL
WHERE o.id = ($1::text::json->>0)::uuid AND o.state || '' = 'pending' AND o.fencing_token IS NOT NULL
    AND o.id <> ALL(ARRAY(SELECT unnest(in_flight) FROM lanes))
RETURNING o.id::text AS answer;

-- name: find_by_id
-- Binds `[id]`. Waits if the row is locked, and then holds the lock, so that the reported state stays true until the caller's
-- transaction ends. A pending row that still has a token after `from_lanes` is in flight.
SELECT json_build_array(id, CASE WHEN state = 'pending' AND fencing_token IS NOT NULL THEN 'processing' ELSE state END,
    lane, message_id, copies, attempts, unsettled, follows, late_replacements)::text AS answer
FROM "public"."outbox"
WHERE id = ($1::text::json->>0)::uuid
FOR UPDATE;

-- name: find_by_dedup_key
-- Binds `[topic, dedup_key, subscriber]`.
SELECT json_build_array(id, CASE WHEN state = 'pending' AND fencing_token IS NOT NULL THEN 'processing' ELSE state END,
    lane, message_id, copies, attempts, unsettled, follows, late_replacements)::text AS answer
FROM "public"."outbox"
WHERE topic = ($1::text::json->>0) COLLATE "C" AND dedup_key = ($1::text::json->>1) COLLATE "C"
    AND subscriber = ($1::text::json->>2) COLLATE "C"
FOR UPDATE;

-- name: find_copies
-- Binds `[published id]`.
SELECT json_build_array(id, state, lane, message_id, copies, attempts, unsettled, follows, late_replacements)::text AS answer
FROM "public"."outbox"
WHERE message_id = ($1::text::json->>0)::uuid
ORDER BY subscriber
FOR UPDATE;

-- name: find_copies_by_key
-- Binds `[topic, dedup_key]`.
SELECT json_build_array(id, state, lane, message_id, copies, attempts, unsettled, follows, late_replacements)::text AS answer
FROM "public"."outbox"
WHERE topic = ($1::text::json->>0) COLLATE "C" AND dedup_key = ($1::text::json->>1) COLLATE "C" AND subscriber > ''
ORDER BY subscriber
FOR UPDATE;

-- name: cancel
-- Binds `[id]`. During the transition, a trigger recognizes the `cancel` of older publishers by its text, which has no alias.
DELETE FROM "public"."outbox" AS o WHERE o.id = ($1::text::json->>0)::uuid AND o.state = 'pending'
RETURNING o.id::text AS answer;

-- name: reschedule
-- Binds `[id, delay, at]`. A row that was left unsettled becomes due by `leased_until`, so that column moves too. If the message has
-- an expiry, it counts from the new due time.
UPDATE "public"."outbox" AS o
SET available_at = due.at, leased_until = CASE WHEN o.unsettled > 0 THEN due.at END,
    expires_from = CASE WHEN o.expires_after_ms IS NOT NULL OR strpos(o.headers::text, 'outbox-expires') > 0 THEN due.at END
FROM (SELECT (row->>0)::uuid AS id, COALESCE(clock_timestamp() + (row->>1)::bigint * interval '1 microsecond',
        GREATEST(clock_timestamp(), timestamptz 'epoch' + (row->>2)::bigint * interval '1 microsecond')) AS at
    FROM (SELECT $1::text::json AS row) AS message) AS due
WHERE o.id = due.id AND o.state = 'pending'
RETURNING o.id::text AS answer;

-- name: predecessor
-- Binds `[topic, dedup_key, id]`, and locks the row. Only MySQL uses the id.
-- Returns `[id, stage, microseconds since it is due, 1 if it is sealed, the message whose copies it stands for or has replaced]`.
SELECT json_build_array(id,
    CASE WHEN state = 'delivered' AND late_replacements >= 1000 AND message_id IS NULL THEN 'stub'
        WHEN state = 'delivered' THEN 'delivered' WHEN state = 'dead' OR lane > 0 THEN 'other'
        WHEN state = 'processing' THEN 'running'
        WHEN attempts = 0 AND redrives = 0 AND settled_at IS NULL THEN 'untried' ELSE 'waiting' END,
    (extract(epoch FROM clock_timestamp() - available_at) * 1000000)::bigint,
    sealed::int,
    CASE WHEN message_id IS NOT NULL THEN NULL WHEN copies IS NOT NULL THEN id WHEN attempts = 0 AND unsettled = 0 THEN follows END
)::text AS answer
FROM "public"."outbox"
WHERE topic = ($1::text::json->>0) COLLATE "C" AND dedup_key = ($1::text::json->>1) COLLATE "C" AND subscriber = ''
FOR UPDATE;

-- name: replace
-- Binds `[id, version, key, payload, headers, sealed, share, expires_after_ms, on_expiry, at]`. Without `at`, the row keeps its due time.
UPDATE "public"."outbox" AS o
SET version = (row->>1)::int, key = row->>2, payload = (row->>3)::json, headers = (row->>4)::json, sealed = row->>5 = '1',
    share = (row->>6)::smallint, available_at = coalesce(due, o.available_at),
    leased_until = CASE WHEN o.unsettled > 0 THEN coalesce(due, o.leased_until) END,
    expires_from = CASE WHEN row->>7 IS NOT NULL THEN coalesce(due, o.available_at) END,
    expires_after_ms = (row->>7)::bigint, on_expiry = row->>8, late_replacements = 1000
FROM (SELECT row, CASE WHEN row->>9 IS NOT NULL
        THEN GREATEST(clock_timestamp(), timestamptz 'epoch' + (row->>9)::bigint * interval '1 microsecond') END AS due
    FROM (SELECT $1::text::jsonb AS row) AS message) AS asked
WHERE o.id = (row->>0)::uuid AND o.state = 'pending' AND o.attempts = 0 AND o.redrives = 0 AND o.settled_at IS NULL
RETURNING o.id::text AS answer;

-- name: follow
-- Binds `[id, id of the earlier message or null, 1 if that message is in flight]`. See `portable/followers.rs`.
UPDATE "public"."outbox"
SET follows = ($1::text::json->>1)::uuid, unsettled = ($1::text::json->>2)::int,
    leased_until = CASE WHEN $1::text::json->>2 = '1' THEN GREATEST(clock_timestamp(), available_at) END
WHERE id = ($1::text::json->>0)::uuid AND state || '' = 'pending' AND attempts = 0
RETURNING id::text AS answer;

-- name: drop_stub
-- Binds `[id]`.
DELETE FROM "public"."outbox" AS o WHERE o.id = ($1::text::json->>0)::uuid AND o.state || '' = 'delivered' AND o.subscriber || '' = ''
RETURNING o.id::text AS answer;

-- name: copies_first
-- Binds `[id, topic, dedup_key, [id, ...]]`. Locks the copies that the published row stands for or has replaced. A handler that chains
-- reminders locks its copy and then that row, so any other order could deadlock with it. Such a handler lists the messages of its call,
-- and locks none of their copies, because two subscribers would then wait for each other.
SELECT id::text AS answer FROM "public"."outbox"
WHERE message_id = (SELECT CASE WHEN copies IS NOT NULL THEN id ELSE follows END FROM (
        SELECT id, copies, follows FROM "public"."outbox" WHERE id = ($1::text::json->>0)::uuid
        UNION ALL
        SELECT id, copies, follows FROM "public"."outbox"
        WHERE topic = ($1::text::json->>1) COLLATE "C" AND dedup_key = ($1::text::json->>2) COLLATE "C" AND subscriber = ''
    ) AS published LIMIT 1)
    AND (($1::text::jsonb->3) @> to_jsonb(message_id)) IS NOT TRUE
ORDER BY subscriber
FOR UPDATE;

-- name: free_ended
-- Binds `[[id, topic, dedup_key], ...]` of delivered rows. Frees the keys whose period has ended, and returns the ids of those rows.
SELECT row->>0 AS answer FROM jsonb_array_elements($1::text::jsonb) AS taken (row) WHERE "public"."outbox_free_key"(row->>1, row->>2);

-- name: free_dedup_key
-- Binds `[id]`.
UPDATE "public"."outbox" SET dedup_key = NULL WHERE id = ($1::text::json->>0)::uuid
RETURNING id::text AS answer;

-- name: supersede
-- Binds `[id]`. Frees the dedup key, and lets the message expire, so that a relay deletes it instead of attempting it.
UPDATE "public"."outbox" SET dedup_key = NULL, expires_after_ms = 0, on_expiry = 'delete'
WHERE id = ($1::text::json->>0)::uuid AND state <> 'delivered'
RETURNING id::text AS answer;

-- name: waiting
-- Binds `[topic, version]`.
SELECT json_build_array(o.id, o.key, o.payload::text, o.headers::text, o.dedup_key,
    (extract(epoch FROM o.available_at - o.created_at) * 1000000)::bigint)::text AS answer
FROM (SELECT $1::text::json->>0 AS topic, ($1::text::json->>1)::int AS version) AS asked, "public"."outbox" AS o
WHERE o.topic = asked.topic COLLATE "C" AND o.subscriber = '' AND o.version = asked.version
    AND o.state IN ('pending', 'processing')
ORDER BY o.created_at, o.id;

-- name: settle
-- Binds `[id, token]`. A row of a lane that was claimed without an update is still `pending`.
DELETE FROM "public"."outbox"
WHERE id = ($1::text::json->>0)::uuid AND fencing_token = ($1::text::json->>1)::uuid
    AND state || '' IN ('pending', 'processing')
RETURNING id::text AS answer;

-- name: settle_and_keep
-- Binds `[id, token]`. See `keep` in the database's `settle.sql`.
UPDATE "public"."outbox"
SET state = 'delivered', attempts = LEAST(attempts + (state = 'pending')::int, 2000000000),
    unsettled = 0, fencing_token = NULL, leased_until = NULL, blocked_key = 0, settled_at = statement_timestamp(),
    dedup_key = CASE WHEN late_replacements IS NULL THEN dedup_key END
WHERE id = ($1::text::json->>0)::uuid AND fencing_token = ($1::text::json->>1)::uuid
    AND state || '' IN ('pending', 'processing')
RETURNING id::text AS answer;

-- name: settle_and_remember
-- Binds `[id, token]`. See `remember` in the database's `settle.sql`.
UPDATE "public"."outbox"
SET state = 'delivered', attempts = LEAST(attempts + (state = 'pending')::int, 2000000000),
    unsettled = 0, fencing_token = NULL, leased_until = NULL, blocked_key = 0,
    payload = 'null', headers = NULL, errors = '[]', sealed = false,
    remembered_until = statement_timestamp() + LEAST(GREATEST(dedup_window_ms, 0), 3155760000000) * interval '1 millisecond',
    settled_at = statement_timestamp() + LEAST(GREATEST(dedup_window_ms, 0), 3155760000000) * interval '1 millisecond'
WHERE id = ($1::text::json->>0)::uuid AND fencing_token = ($1::text::json->>1)::uuid
    AND state || '' IN ('pending', 'processing')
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
-- Binds the same as `receive`. Returns `[0, fingerprint, result, position]`. Only MySQL uses the first element.
SELECT json_build_array(0, i.fingerprint, i.result, i.position)::text AS answer
FROM (SELECT $1::text::json AS row) AS asked, "public"."outbox_inbox" AS i
WHERE i.consumer = (row->>0) COLLATE "C" AND i.message = (row->>1) COLLATE "C";

-- name: keep_result
-- Binds `[consumer, message, result]`.
UPDATE "public"."outbox_inbox" AS i SET result = $1::text::json->>2
WHERE i.consumer = ($1::text::json->>0) COLLATE "C" AND i.message = ($1::text::json->>1) COLLATE "C"
RETURNING 'kept' AS answer;

-- name: advance
-- Binds `[consumer, message, position, token]`. Returns a row if this position is beyond the stored one.
-- A version, which begins with ~v, never replaces a position, nor the reverse.
INSERT INTO "public"."outbox_inbox" AS i (consumer, message, position)
SELECT row->>0, row->>1, row->>2 FROM (SELECT $1::text::json AS row) AS asked
ON CONFLICT (consumer, message) DO UPDATE SET position = excluded.position, handled_at = clock_timestamp()
WHERE i.position < excluded.position AND (left(i.position, 2) = '~v') = (left(excluded.position, 2) = '~v')
RETURNING 'newer' AS answer;

-- name: is_free
-- Binds `[consumer, message]`. If this returns true, it returns false in every other transaction until this one ends.
SELECT pg_try_advisory_xact_lock(hashtext($1::text::json->>0), hashtext($1::text::json->>1))::text AS answer;
