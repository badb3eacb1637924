-- name: older_relays
SELECT COUNT(*) FROM `outbox_relays` WHERE COALESCE(knows, 0) < ?1 AND seen_at > UTC_TIMESTAMP(6) - INTERVAL ?2 MICROSECOND;
