-- name: heartbeat
-- Binds the same as `register`, and a time. Changes no row if the relay's is gone, or older than that time.
UPDATE "public"."outbox_relays"
SET seen_at = clock_timestamp(), routes = $2::jsonb, knows = $3, name = $4, unavailable = $5::jsonb, host = $6, build = $7,
    endpoints = $8::jsonb, activity = $9::jsonb
WHERE id = $1 AND seen_at >= timestamptz 'epoch' + $10 * interval '1 microsecond';

-- name: is_registered
SELECT 1 FROM "public"."outbox_relays" WHERE id = $1 AND seen_at >= timestamptz 'epoch' + $2 * interval '1 microsecond';

-- name: register
INSERT INTO "public"."outbox_relays" (id, routes, knows, name, unavailable, host, build, endpoints, activity)
VALUES ($1, $2::jsonb, $3, $4, $5::jsonb, $6, $7, $8::jsonb, $9::jsonb)
ON CONFLICT (id) DO UPDATE
SET routes = excluded.routes, seen_at = excluded.seen_at, knows = excluded.knows, unavailable = excluded.unavailable,
    endpoints = excluded.endpoints, activity = excluded.activity;

-- name: has_service_file
SELECT 1 FROM "public"."outbox_relays" WHERE id = $1 AND service_file IS NOT NULL;

-- name: register_with_service_file
INSERT INTO "public"."outbox_relays" (id, routes, knows, name, unavailable, host, build, endpoints, activity, service_file)
VALUES ($1, $2::jsonb, $3, $4, $5::jsonb, $6, $7, $8::jsonb, $9::jsonb, $10)
ON CONFLICT (id) DO UPDATE
SET routes = excluded.routes, seen_at = excluded.seen_at, knows = excluded.knows, unavailable = excluded.unavailable,
    endpoints = excluded.endpoints, activity = excluded.activity, service_file = excluded.service_file;

-- name: forget
DELETE FROM "public"."outbox_relays" AS relay
WHERE relay.id = ANY(ARRAY(
        SELECT id FROM "public"."outbox_relays"
        WHERE seen_at < statement_timestamp() - $1 * interval '1 microsecond'
        FOR UPDATE SKIP LOCKED))
    AND relay.seen_at < statement_timestamp() - $1 * interval '1 microsecond';

-- name: unregister
DELETE FROM "public"."outbox_relays" WHERE id = $1;

-- name: relays
SELECT id, routes::text, started_at, (extract(epoch FROM statement_timestamp() - seen_at) * 1000000)::bigint, name, unavailable::text,
    host, build, endpoints::text, activity::text
FROM "public"."outbox_relays"
WHERE seen_at > statement_timestamp() - $1 * interval '1 microsecond'
ORDER BY started_at, id;

-- name: builds
SELECT id, name, service_file, routes::text FROM "public"."outbox_relays"
WHERE seen_at > statement_timestamp() - $1 * interval '1 microsecond'
ORDER BY id;
