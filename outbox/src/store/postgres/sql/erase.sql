-- name: rows
-- `state || ''` matches no index, which forces a lookup by id. A dead letter moves from its key's queue back to the lane. Otherwise
-- it would keep blocking a key whose name has been erased.
UPDATE "public"."outbox" AS o
SET payload = $3::json, headers = NULL, key = NULL, dedup_key = NULL, errors = '[]',
    topic = regexp_replace(o.topic, '/(..)k.*$', '/\1')
WHERE o.id = ANY($1::uuid[]) AND o.state || '' IN ('dead', 'delivered') AND o.key = $2;

-- name: lanes
SELECT DISTINCT topic FROM "public"."outbox" WHERE id = ANY($1::uuid[]) AND fencing_token = '00000000-0000-0000-0000-000000000000';

-- name: from_lanes
-- Turns the given rows of these lanes into ordinary pending rows, unless they are in flight. Locking the lanes' rows in
-- `outbox_duties` keeps more rows from being claimed. A claim that is already running detects the change through `held_until`.
WITH lanes AS (
    UPDATE "public"."outbox_duties" SET held_until = held_until + interval '1 microsecond'
    WHERE name = ANY($2)
    RETURNING in_hand
)
UPDATE "public"."outbox" AS o SET state = 'pending', unsettled = 0, fencing_token = NULL, leased_until = NULL
WHERE o.id = ANY($1::uuid[]) AND o.fencing_token = '00000000-0000-0000-0000-000000000000'
    AND o.id <> ALL(ARRAY(SELECT unnest(in_hand) FROM lanes));

-- name: waiting
WITH discarded AS (
    DELETE FROM "public"."outbox" AS o
    WHERE o.id = ANY($1::uuid[]) AND o.state || '' = 'pending' AND o.key = $2
    RETURNING o.id, split_part(o.topic, '/', 1) AS topic, o.version, o.attempts, o.redrives, o.created_at
)
INSERT INTO "public"."outbox_discarded" AS noted
    (id, topic, version, attempts, redrives, errors, reason, created_at, died_at)
SELECT id, topic, version, attempts, redrives, '[]', $3, created_at, statement_timestamp() FROM discarded
ON CONFLICT (id) DO UPDATE SET topic = excluded.topic, version = excluded.version, key = NULL,
    attempts = excluded.attempts, redrives = excluded.redrives, errors = excluded.errors,
    reason = excluded.reason, created_at = excluded.created_at, died_at = excluded.died_at,
    discarded_at = excluded.discarded_at;

-- name: notes
UPDATE "public"."outbox_discarded" SET key = NULL, errors = '[]' WHERE (topic = $1 COLLATE "C" OR starts_with(topic, $1 || '@')) AND key = $2;

-- name: journal
UPDATE "public"."outbox_journal" SET key = NULL, filter = NULL, replaced = NULL
WHERE (topic = $1 COLLATE "C" OR starts_with(topic, $1 || '@') OR topic IS NULL) AND (key = $2 OR strpos(filter, $3) > 0);

-- name: count
SELECT (SELECT count(*) FROM "public"."outbox_discarded" WHERE (topic = $1 COLLATE "C" OR starts_with(topic, $1 || '@')) AND key = $2),
    (SELECT count(*) FROM "public"."outbox_journal"
        WHERE (topic = $1 COLLATE "C" OR starts_with(topic, $1 || '@') OR topic IS NULL) AND (key = $2 OR strpos(filter, $3) > 0));
