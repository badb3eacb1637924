-- name: list
-- The join returns the current time even if there is no schedule yet.
SELECT statement_timestamp(), s.topic, s.pattern_hash, s.last_tick, s.enabled_at
FROM (SELECT 1 AS one) AS clock LEFT JOIN "public"."outbox_schedules" AS s ON true;

-- name: start
INSERT INTO "public"."outbox_schedules" (topic, pattern_hash, last_tick, enabled_at)
VALUES ($1, $2, timestamptz 'epoch' + $3 * interval '1 microsecond', timestamptz 'epoch' + $3 * interval '1 microsecond')
ON CONFLICT DO NOTHING;

-- name: enable
UPDATE "public"."outbox_schedules" SET enabled_at = timestamptz 'epoch' + $3 * interval '1 microsecond'
WHERE topic = $1 AND pattern_hash = $2;

-- name: tick
-- Changes no row if another relay has advanced the schedule in the meantime.
UPDATE "public"."outbox_schedules" SET last_tick = timestamptz 'epoch' + $4 * interval '1 microsecond'
WHERE topic = $1 AND pattern_hash = $2 AND last_tick = timestamptz 'epoch' + $3 * interval '1 microsecond';
