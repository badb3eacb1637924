-- name: heartbeat
INSERT INTO "public"."outbox_relays" (id, routes, knows, name, unavailable) VALUES ($1, $2::jsonb, $3, $4, $5::jsonb)
ON CONFLICT (id) DO UPDATE
SET routes = excluded.routes, seen_at = excluded.seen_at, knows = excluded.knows, unavailable = excluded.unavailable;

-- name: has_service_file
SELECT 1 FROM "public"."outbox_relays" WHERE id = $1 AND service_file IS NOT NULL;

-- name: heartbeat_with_service_file
INSERT INTO "public"."outbox_relays" (id, routes, knows, name, unavailable, service_file) VALUES ($1, $2::jsonb, $3, $4, $5::jsonb, $6)
ON CONFLICT (id) DO UPDATE
SET routes = excluded.routes, seen_at = excluded.seen_at, knows = excluded.knows, unavailable = excluded.unavailable,
    service_file = excluded.service_file;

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
SELECT id, routes::text, started_at, (extract(epoch FROM statement_timestamp() - seen_at) * 1000000)::bigint, name, unavailable::text
FROM "public"."outbox_relays"
WHERE seen_at > statement_timestamp() - $1 * interval '1 microsecond'
ORDER BY started_at, id;

-- name: builds
SELECT id, name, service_file, routes::text FROM "public"."outbox_relays"
WHERE seen_at > statement_timestamp() - $1 * interval '1 microsecond'
ORDER BY id;
