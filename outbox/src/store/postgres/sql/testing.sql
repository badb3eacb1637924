-- name: waiting
SELECT id, key, payload::text, headers::text, dedup_key,
    (extract(epoch FROM available_at - created_at) * 1000000)::bigint
FROM "public"."outbox"
WHERE topic = $1 COLLATE "C" AND subscriber = '' AND version = $2 AND state IN ('pending', 'processing')
ORDER BY created_at, id;

-- name: look
SELECT topic, subscriber, lane, blocked_key, version, sealed, share, state, unsettled,
    (extract(epoch FROM available_at - statement_timestamp()) * 1000000)::bigint,
    (extract(epoch FROM leased_until - statement_timestamp()) * 1000000)::bigint, errors::text
FROM "public"."outbox"
WHERE id = $1;

-- name: claim
-- Skips a locked row, as a relay's claim does.
UPDATE "public"."outbox" AS o
SET state = 'processing', attempts = LEAST(o.attempts + 1, 2000000000), unsettled = 1, fencing_token = $2,
    leased_until = statement_timestamp() + $3 * interval '1 microsecond', claimed_by = $4, retry_at = NULL
WHERE o.id = ANY(ARRAY(SELECT id FROM "public"."outbox" WHERE id = $1 FOR UPDATE SKIP LOCKED))
    AND o.state = 'pending' AND o.unsettled + 0 = 0 AND o.available_at <= statement_timestamp()
RETURNING {{claimed_columns}};

-- name: expired
SELECT id, attempts, unsettled, {{bytes}} FROM "public"."outbox"
WHERE id = $1 AND unsettled + 0 > 0 AND state IN ('pending', 'processing')
    AND leased_until <= statement_timestamp()
FOR UPDATE SKIP LOCKED;

-- name: expire
-- An unwritten row of a lane is still `pending`, so this also records its claim.
UPDATE "public"."outbox"
SET fencing_token = $2, leased_until = statement_timestamp() + interval '1 millisecond',
    state = 'processing', attempts = attempts + (state = 'pending')::int, unsettled = GREATEST(unsettled, 1)
WHERE id = $1 AND state || '' IN ('pending', 'processing') AND fencing_token IS NOT NULL;

-- name: forget_claim
UPDATE "public"."outbox" SET state = 'pending', attempts = $2, unsettled = 0, fencing_token = NULL, leased_until = NULL
WHERE id = $1 AND state = 'processing';

-- name: stored
SELECT found.*, m.seq
FROM ({{select_message_rows}} WHERE o.state <> 'delivered') AS found JOIN "public"."outbox" AS m USING (id);

-- name: install_rules
-- See `enforce.sql`.
SELECT "public"."outbox_test_install"($1::jsonb);

-- name: advance_messages
-- Locks the rows in the same order as a settle does.
WITH locked AS MATERIALIZED (SELECT id AS locked_id FROM "public"."outbox" ORDER BY id FOR UPDATE)
UPDATE "public"."outbox"
SET retry_at = CASE WHEN retry_at IS NOT NULL
        THEN GREATEST(retry_at - $1 * interval '1 microsecond', timestamptz 'epoch') END,
    remembered_until = remembered_until - $1 * interval '1 microsecond',
    expires_from = CASE WHEN expires_from IS NOT NULL
        THEN GREATEST(expires_from - $1 * interval '1 microsecond', timestamptz 'epoch') END,
    available_at = CASE WHEN available_at IS NOT NULL
    THEN GREATEST(available_at - $1 * interval '1 microsecond', timestamptz 'epoch') END,
    leased_until = CASE WHEN leased_until IS NOT NULL
        THEN GREATEST(leased_until - $1 * interval '1 microsecond', timestamptz 'epoch') END,
        created_at = CASE WHEN created_at IS NOT NULL
            THEN GREATEST(created_at - $1 * interval '1 microsecond', timestamptz 'epoch') END,
            settled_at = CASE WHEN settled_at IS NOT NULL
                THEN GREATEST(settled_at - $1 * interval '1 microsecond', timestamptz 'epoch') END, errors = (
        SELECT COALESCE(jsonb_agg(CASE
            WHEN jsonb_typeof(failure.value) = 'object' AND jsonb_typeof(failure.value -> 'at') = 'number'
            THEN jsonb_set(failure.value, '{at}',
                to_jsonb(GREATEST((failure.value ->> 'at')::numeric - $1 / 1000, 0)))
            ELSE failure.value END ORDER BY failure.n), '[]')
        FROM jsonb_array_elements(errors) WITH ORDINALITY AS failure (value, n)) FROM locked
            WHERE id = locked_id;

-- name: advance_relays
UPDATE "public"."outbox_relays"
SET started_at = CASE WHEN started_at IS NOT NULL
    THEN GREATEST(started_at - $1 * interval '1 microsecond', timestamptz 'epoch') END,
    seen_at = CASE WHEN seen_at IS NOT NULL
        THEN GREATEST(seen_at - $1 * interval '1 microsecond', timestamptz 'epoch') END;

-- name: end_backoffs
UPDATE "public"."outbox" SET available_at = statement_timestamp()
WHERE state = 'pending' AND unsettled = 0 AND attempts > 0 AND available_at > statement_timestamp()
    AND NOT {{ends_with_postponement(errors)}};

-- name: end_blocked
UPDATE "public"."outbox" SET retry_at = statement_timestamp()
WHERE state = 'pending' AND unsettled = 0 AND retry_at > statement_timestamp()
    AND NOT {{ends_with_postponement(errors)}};

-- name: advance_journal
UPDATE "public"."outbox_journal" SET at = GREATEST(at - $1 * interval '1 microsecond', timestamptz 'epoch');

-- name: advance_pauses
UPDATE "public"."outbox_pauses"
SET paused_at = CASE WHEN paused_at IS NOT NULL
        THEN GREATEST(paused_at - $1 * interval '1 microsecond', timestamptz 'epoch') END;

-- name: advance_outages
UPDATE "public"."outbox_outages"
SET since = CASE WHEN since IS NOT NULL
        THEN GREATEST(since - $1 * interval '1 microsecond', timestamptz 'epoch') END,
    until = CASE WHEN until IS NOT NULL
        THEN GREATEST(until - $1 * interval '1 microsecond', timestamptz 'epoch') END;

-- name: advance_locks
UPDATE "public"."outbox_locks"
SET held_until = CASE WHEN held_until IS NOT NULL
        THEN GREATEST(held_until - $1 * interval '1 microsecond', timestamptz 'epoch') END;

-- name: advance_lanes
UPDATE "public"."outbox_lanes"
SET held_until = CASE WHEN held_until IS NOT NULL
        THEN GREATEST(held_until - $1 * interval '1 microsecond', timestamptz 'epoch') END,
    leased_until = CASE WHEN leased_until IS NOT NULL
        THEN GREATEST(leased_until - $1 * interval '1 microsecond', timestamptz 'epoch') END;

-- name: advance_schedules
UPDATE "public"."outbox_schedules"
SET last_tick = CASE WHEN last_tick IS NOT NULL
        THEN GREATEST(last_tick - $1 * interval '1 microsecond', timestamptz 'epoch') END,
    enabled_at = CASE WHEN enabled_at IS NOT NULL
        THEN GREATEST(enabled_at - $1 * interval '1 microsecond', timestamptz 'epoch') END;

-- name: advance_discarded
UPDATE "public"."outbox_discarded"
SET created_at = CASE WHEN created_at IS NOT NULL
    THEN GREATEST(created_at - $1 * interval '1 microsecond', timestamptz 'epoch') END,
    died_at = CASE WHEN died_at IS NOT NULL
        THEN GREATEST(died_at - $1 * interval '1 microsecond', timestamptz 'epoch') END,
        discarded_at = CASE WHEN discarded_at IS NOT NULL
            THEN GREATEST(discarded_at - $1 * interval '1 microsecond', timestamptz 'epoch') END, errors = (
        SELECT COALESCE(jsonb_agg(CASE
            WHEN jsonb_typeof(failure.value) = 'object' AND jsonb_typeof(failure.value -> 'at') = 'number'
            THEN jsonb_set(failure.value, '{at}',
                to_jsonb(GREATEST((failure.value ->> 'at')::numeric - $1 / 1000, 0)))
            ELSE failure.value END ORDER BY failure.n), '[]')
        FROM jsonb_array_elements(errors) WITH ORDINALITY AS failure (value, n));
