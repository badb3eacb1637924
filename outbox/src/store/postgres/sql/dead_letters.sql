-- name: by_time
-- This block or the next one fills `<<letters>>`. It reads the dead letters of all topics, in the order of their time.
"public"."outbox" AS o WHERE o.state = 'dead';

-- name: by_id
-- Those with the ids in $9.
"public"."outbox" AS o WHERE o.id = ANY($9::uuid[]) AND o.state || '' = 'dead';

-- name: of_topics
-- The ids of up to $3 dead letters of the topics $1 and $2. The order selects the index.
SELECT o.id FROM (SELECT $1::text UNION SELECT $2::text) AS asked (topic), LATERAL (
    SELECT o.id FROM "public"."outbox" AS o WHERE o.topic COLLATE "C" = asked.topic AND o.state = 'dead'
    ORDER BY o.subscriber, o.lane, o.blocked_key LIMIT $3) AS o;

-- name: list
-- The separate bound on the time alone looks redundant, but it is the condition that the index scan uses.
SELECT o.id, o.topic, o.subscriber, o.version, o.key, o.attempts, o.redrives, o.errors::text,
    o.created_at, coalesce(o.settled_at, o.created_at), o.erased_at IS NOT NULL, o.blocked_key
FROM <<letters>>
    AND {{dead_letter_filter}} AND coalesce(o.settled_at, o.created_at)
        <= coalesce(timestamptz 'epoch' + $10 * interval '1 microsecond', 'infinity')
    AND ($10::bigint IS NULL OR (coalesce(o.settled_at, o.created_at),
        o.id) < (timestamptz 'epoch' + $10 * interval '1 microsecond', $11::uuid))
ORDER BY coalesce(o.settled_at, o.created_at) DESC, o.id DESC
LIMIT $12;

-- name: count
SELECT count(*) FROM (SELECT FROM <<letters>>
    AND {{dead_letter_filter}} LIMIT $10) AS few;

-- name: reasons
-- Groups the most recent dead letters by topic and last error.
SELECT latest.topic, latest.subscriber, latest.error, count(*), latest.without_detail
FROM (
    SELECT o.topic, o.subscriber, o.errors->-1->>'text' AS error, o.errors->-1->>'without_detail' AS without_detail
    FROM <<letters>>
        AND {{dead_letter_filter}}
    ORDER BY coalesce(o.settled_at, o.created_at) DESC, o.id DESC
    LIMIT $10) AS latest
GROUP BY 1, 2, 3, 5
ORDER BY 4 DESC, 1, 2, 3;

-- name: named
-- Reads the details for the journal when a dead letter is changed by id. Returns the payload only if it is being replaced.
--
-- Here and below, `state || ''` matches no index, which forces a lookup by id. Otherwise the planner may scan all dead letters when
-- its statistics say that there are none.
SELECT o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share,
    o.key, CASE WHEN $2 THEN o.payload::text END, o.erased_at IS NOT NULL, o.redrives
FROM "public"."outbox" AS o
WHERE o.id = $1 AND o.state || '' = 'dead'
FOR UPDATE;

-- name: correct
-- Replaces each of payload, version, headers and topic whose parameter is not NULL. A row leaves its lane together with its topic.
UPDATE "public"."outbox" AS o
SET payload = coalesce($2::json, o.payload), version = coalesce($3::int, o.version),
    headers = CASE WHEN $4::text IS NULL THEN o.headers ELSE nullif($4, '{}')::json END,
    topic = coalesce($5::text, o.topic),
    lane = CASE WHEN $5 IS NULL THEN o.lane ELSE 0 END, blocked_key = CASE WHEN $5 IS NULL THEN o.blocked_key ELSE 0 END
WHERE o.id = $1 AND o.state || '' = 'dead' AND o.erased_at IS NULL;

-- name: redrive
-- A message of an ordered topic returns to its original position. A redriven message never expires, whether its expiry is in the
-- columns or in a header. If $2 is true, a due time in the future is kept.
-- A superseded message, whose time limit is zero, stays expired.
UPDATE "public"."outbox" AS o
SET state = 'pending', attempts = 0, unsettled = 0, redrives = LEAST(o.redrives + 1, 2000000000),
    fencing_token = NULL, leased_until = NULL, retry_at = NULL, settled_at = NULL, reconvert = NULL,
    on_expiry = CASE WHEN o.expires_after_ms = 0 AND o.on_expiry = 'delete' THEN o.on_expiry
        WHEN o.expires_after_ms IS NOT NULL OR strpos(o.headers::text, 'outbox-expires') > 0
        THEN 'deliver' ELSE o.on_expiry END,
    available_at = CASE WHEN o.lane > 0 OR ($2 AND o.available_at > statement_timestamp())
        THEN o.available_at ELSE statement_timestamp() END
WHERE o.id = ANY($1::uuid[]) AND o.state || '' = 'dead' AND o.erased_at IS NULL
RETURNING o.id;

-- name: discard
-- The id of a discarded message can be published again, so a note with this id may already exist.
WITH discarded AS (
    DELETE FROM "public"."outbox" AS o
    WHERE o.id = ANY($1::uuid[]) AND o.state || '' = 'dead'
    RETURNING o.id, o.topic, o.subscriber, o.message_id, o.version, o.key, o.attempts, o.redrives, o.errors, o.created_at,
        coalesce(o.settled_at, o.created_at) AS died_at
)
INSERT INTO "public"."outbox_discarded" AS noted
    (id, topic, subscriber, message_id, version, key, attempts, redrives, errors, reason, created_at, died_at)
SELECT id, topic, subscriber, message_id, version, key, attempts, redrives, errors, $2, created_at, died_at FROM discarded
ON CONFLICT (id) DO UPDATE SET topic = excluded.topic, subscriber = excluded.subscriber, message_id = excluded.message_id,
    version = excluded.version, key = excluded.key,
    attempts = excluded.attempts, redrives = excluded.redrives, errors = excluded.errors,
    reason = excluded.reason, created_at = excluded.created_at, died_at = excluded.died_at,
    discarded_at = excluded.discarded_at
RETURNING noted.id;

-- name: sweep
-- Like `list`, but oldest first.
SELECT o.id, o.topic, o.subscriber, o.version, o.key, o.attempts, o.redrives, o.errors::text,
    o.created_at, coalesce(o.settled_at, o.created_at)
FROM <<letters>>
    AND {{dead_letter_filter}} AND coalesce(o.settled_at, o.created_at)
        >= coalesce(timestamptz 'epoch' + $10 * interval '1 microsecond', '-infinity')
    AND ($10::bigint IS NULL OR (coalesce(o.settled_at, o.created_at),
        o.id) > (timestamptz 'epoch' + $10 * interval '1 microsecond', $11::uuid))
ORDER BY coalesce(o.settled_at, o.created_at), o.id
LIMIT $12;

-- name: lock
-- Locks a chunk of a sweep. Locked rows are skipped, because another transaction is already dealing with them.
SELECT o.id, coalesce(o.settled_at, o.created_at) FROM "public"."outbox" AS o
WHERE o.id = ANY($1::uuid[]) AND o.state || '' = 'dead'
FOR UPDATE SKIP LOCKED;

-- name: discarded
SELECT o.id, o.topic, o.subscriber, o.version, o.key, o.attempts, o.redrives, o.errors::text,
    o.created_at, o.died_at,
    o.reason, o.discarded_at
FROM "public"."outbox_discarded" AS o
WHERE ($1::text IS NULL OR o.topic = $1 COLLATE "C" OR (o.topic COLLATE "C", o.subscriber) = ($2, $3))
    AND ($4::bigint IS NULL OR (o.discarded_at, o.id) < (timestamptz 'epoch' + $4 * interval '1 microsecond',
        $5::uuid))
ORDER BY o.discarded_at DESC, o.id DESC
LIMIT $6;

-- name: undeliverable
-- Finds each queue that has waiting rows with one index descent, and returns rows of the topics that are not valid. The walk goes
-- backwards, because the dead index entries of delivered rows sort before a queue's waiting rows.
WITH RECURSIVE waiting AS (
    (SELECT "public"."outbox_queue_hash"(o.topic, o.subscriber) AS hash, o.topic COLLATE "C" AS topic FROM "public"."outbox" AS o
        WHERE {{is_waiting}}
        ORDER BY hash DESC, o.lane DESC LIMIT 1)
    UNION ALL
    SELECT later.* FROM waiting, LATERAL (
        SELECT "public"."outbox_queue_hash"(o.topic, o.subscriber) AS hash, o.topic COLLATE "C" FROM "public"."outbox" AS o
        WHERE {{is_waiting}} AND "public"."outbox_queue_hash"(o.topic, o.subscriber) < waiting.hash
        ORDER BY hash DESC, o.lane DESC LIMIT 1) AS later
)
SELECT found.id FROM waiting, LATERAL (
    SELECT o.id FROM "public"."outbox" AS o
    WHERE "public"."outbox_queue_hash"(o.topic, o.subscriber) = waiting.hash AND o.topic COLLATE "C" = waiting.topic
        AND {{is_waiting}}
    ORDER BY o.lane LIMIT $1) AS found
WHERE octet_length(waiting.topic) NOT BETWEEN 1 AND 255 OR waiting.topic ~ '[^a-z0-9._-]'
LIMIT $1;

-- name: lock_undeliverable
-- Reads the topics again, because an operator may have corrected them since the search.
SELECT o.id, o.topic FROM "public"."outbox" AS o
WHERE o.id = ANY($1::uuid[]) AND o.state || '' = 'pending' AND o.unsettled + 0 = 0
FOR UPDATE SKIP LOCKED;

-- name: dead_undeliverable
UPDATE "public"."outbox" AS o
SET state = 'dead', attempts = 1, fencing_token = NULL, settled_at = statement_timestamp(), errors = {{append_error(1, $2::text)}}
WHERE o.id = ANY($1::uuid[]) AND o.state || '' = 'pending' AND o.unsettled + 0 = 0;

-- name: give_up
-- The dead letter does not block its key. A pending row that has a token is in flight in its lane.
UPDATE "public"."outbox" AS o
SET state = 'dead', blocked_key = 0, retry_at = NULL, settled_at = statement_timestamp(),
    errors = {{append_error(o.attempts, $2::text)}}
WHERE o.id = ANY($1::uuid[]) AND o.state || '' = 'pending' AND o.unsettled + 0 = 0 AND o.fencing_token IS NULL;
