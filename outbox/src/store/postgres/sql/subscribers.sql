-- name: list
SELECT topic, subscriber, since FROM "public"."outbox_subscribers" ORDER BY topic, subscriber;

-- name: of_topic
SELECT topic, subscriber, since FROM "public"."outbox_subscribers" WHERE topic = $1;

-- name: subscribe
-- Binds `[[topic, subscriber, newest], ...]`, where `newest` is the `since` of the topic's newest subscriber, in microseconds. The new
-- `since` is later, whatever the clock says. The column `subscribers_as_of` relies on that.
INSERT INTO "public"."outbox_subscribers" (topic, subscriber, since)
SELECT e->>0, e->>1, GREATEST(clock_timestamp(), timestamptz 'epoch' + ((e->>2)::bigint + 1) * interval '1 microsecond')
FROM jsonb_array_elements($1::text::jsonb) AS e;

-- name: unsubscribe
DELETE FROM "public"."outbox_subscribers" WHERE topic = $1 AND subscriber = $2;

-- name: candidates
SELECT o.id, coalesce(o.message_id, o.id), o.created_at, o.available_at, o.seq, o.subscribers_as_of, coalesce(o.erased_at, o.remembered_until) IS NOT NULL,
    (SELECT there.id FROM "public"."outbox" AS there
        WHERE there.message_id = coalesce(o.message_id, o.id) AND there.subscriber || '' = $2
            AND there.state || '' IN ('pending', 'processing')
        LIMIT 1) IS NOT NULL
FROM "public"."outbox" AS o
WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[])));

-- name: move
-- A row loses its dedup key if the key is already taken in the new queue. A pending row of a lane loses the token from its publish.
UPDATE "public"."outbox" AS o
SET subscriber = $2, fencing_token = CASE WHEN o.state <> 'pending' THEN o.fencing_token END,
    dedup_key = CASE WHEN o.dedup_key IS NULL OR (SELECT taken.id FROM "public"."outbox" AS taken
        WHERE taken.topic = o.topic COLLATE "C" AND taken.dedup_key = o.dedup_key COLLATE "C" AND taken.subscriber = $2
        LIMIT 1) IS NOT NULL THEN NULL ELSE o.dedup_key END
WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[]))) AND (o.state <> 'processing' OR o.leased_until <= statement_timestamp());

-- name: as_published
-- An original that has moved back to its topic is no longer a subscriber's row. A copy keeps the id of its message.
UPDATE "public"."outbox" AS o SET message_id = NULL, copies = NULL, subscribers_as_of = NULL
WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[]))) AND o.subscriber || '' = '' AND o.id::text = o.message_id::text;

-- name: drop
DELETE FROM "public"."outbox" AS o
WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[])))
    AND (o.state || '' = 'pending' OR (o.state || '' = 'processing' AND o.leased_until <= statement_timestamp()));

-- name: keep_lanes
UPDATE "public"."outbox_lanes" SET held_until = statement_timestamp() + $4 * interval '1 microsecond'
WHERE topic = $1 AND subscriber = $2 AND holder = $3 AND held_until > statement_timestamp();
