-- name: heartbeat
-- Binds the same as `register`, and a time. Changes no row if the relay's is gone, or older than that time.
UPDATE `outbox_relays`
SET seen_at = UTC_TIMESTAMP(6), routes = ?2, knows = ?3, name = ?4, unavailable = ?5, host = ?6, build = ?7,
    endpoints = ?8, activity = ?9
WHERE id = ?1 AND {{micros(seen_at)}} >= ?10;

-- name: is_registered
SELECT 1 FROM `outbox_relays` WHERE id = ?1 AND {{micros(seen_at)}} >= ?2;

-- name: register
INSERT INTO `outbox_relays` (id, routes, knows, name, unavailable, host, build, endpoints, activity)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)
ON DUPLICATE KEY UPDATE routes = ?2, seen_at = UTC_TIMESTAMP(6), knows = ?3, unavailable = ?5,
    endpoints = VALUES(endpoints), activity = VALUES(activity);

-- name: has_service_file
SELECT 1 FROM `outbox_relays` WHERE id = ?1 AND service_file IS NOT NULL;

-- name: register_with_service_file
-- Repeating the last parameter would send the file twice, which could exceed `max_allowed_packet`.
INSERT INTO `outbox_relays` (id, routes, knows, name, unavailable, host, build, endpoints, activity, service_file)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10)
ON DUPLICATE KEY UPDATE routes = ?2, seen_at = UTC_TIMESTAMP(6), knows = ?3, unavailable = ?5,
    endpoints = VALUES(endpoints), activity = VALUES(activity), service_file = VALUES(service_file);

-- name: forget
DELETE FROM `outbox_relays` WHERE seen_at < UTC_TIMESTAMP(6) - INTERVAL ?1 MICROSECOND;

-- name: unregister
DELETE FROM `outbox_relays` WHERE id = ?1;

-- name: relays
SELECT id, routes, {{micros(started_at)}}, TIMESTAMPDIFF(MICROSECOND, seen_at, UTC_TIMESTAMP(6)), name, unavailable,
    host, build, endpoints, activity
FROM `outbox_relays`
WHERE seen_at > UTC_TIMESTAMP(6) - INTERVAL ?1 MICROSECOND
ORDER BY started_at, id;

-- name: builds
SELECT id, name, service_file, routes FROM `outbox_relays`
WHERE seen_at > UTC_TIMESTAMP(6) - INTERVAL ?1 MICROSECOND
ORDER BY id;
