-- name: heartbeat
-- Binds the same as `register`, and a time. Changes no row if the relay's is gone, or older than that time.
UPDATE "main"."outbox_relays"
SET seen_at = {{now}}, routes = ?2, knows = ?3, name = ?4, unavailable = ?5, host = ?6, build = ?7,
    endpoints = ?8, activity = ?9
WHERE id = ?1 AND seen_at >= ?10;

-- name: is_registered
SELECT 1 FROM "main"."outbox_relays" WHERE id = ?1 AND seen_at >= ?2;

-- name: register
INSERT INTO "main"."outbox_relays" (id, routes, knows, name, unavailable, host, build, endpoints, activity)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)
ON CONFLICT (id) DO UPDATE
SET routes = excluded.routes, seen_at = excluded.seen_at, knows = excluded.knows, unavailable = excluded.unavailable,
    endpoints = excluded.endpoints, activity = excluded.activity;

-- name: has_service_file
SELECT 1 FROM "main"."outbox_relays" WHERE id = ?1 AND service_file IS NOT NULL;

-- name: register_with_service_file
INSERT INTO "main"."outbox_relays" (id, routes, knows, name, unavailable, host, build, endpoints, activity, service_file)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10)
ON CONFLICT (id) DO UPDATE
SET routes = excluded.routes, seen_at = excluded.seen_at, knows = excluded.knows, unavailable = excluded.unavailable,
    endpoints = excluded.endpoints, activity = excluded.activity, service_file = excluded.service_file;

-- name: forget
DELETE FROM "main"."outbox_relays"
WHERE seen_at < {{now}} - ?1;

-- name: unregister
DELETE FROM "main"."outbox_relays" WHERE id = ?1;

-- name: relays
SELECT id, routes, started_at, {{now}} - seen_at, name, unavailable, host, build, endpoints, activity
FROM "main"."outbox_relays"
WHERE seen_at > {{now}} - ?1
ORDER BY started_at, id;

-- name: builds
SELECT id, name, service_file, routes FROM "main"."outbox_relays"
WHERE seen_at > {{now}} - ?1
ORDER BY id;
