-- name: heartbeat
INSERT INTO "main"."outbox_relays" (id, routes, knows, name, unavailable) VALUES (?1, ?2, ?3, ?4, ?5)
ON CONFLICT (id) DO UPDATE
SET routes = excluded.routes, seen_at = excluded.seen_at, knows = excluded.knows, unavailable = excluded.unavailable;

-- name: forget
DELETE FROM "main"."outbox_relays"
WHERE seen_at < CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) - ?1;

-- name: unregister
DELETE FROM "main"."outbox_relays" WHERE id = ?1;

-- name: relays
SELECT id, routes, started_at, CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) - seen_at, name, unavailable
FROM "main"."outbox_relays"
WHERE seen_at > CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) - ?1
ORDER BY started_at, id;
