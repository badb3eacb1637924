-- name: heartbeat
INSERT INTO `outbox_relays` (id, routes) VALUES (?1, ?2)
    ON DUPLICATE KEY UPDATE routes = ?2, seen_at = UTC_TIMESTAMP(6);

-- name: forget
DELETE FROM `outbox_relays` WHERE seen_at < UTC_TIMESTAMP(6) - INTERVAL ?1 MICROSECOND;

-- name: unregister
DELETE FROM `outbox_relays` WHERE id = ?1;

-- name: paused
SELECT topic, reason, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', paused_at) FROM `outbox_paused`;
