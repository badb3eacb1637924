-- name: older_relays
SELECT count(*) FROM "main"."outbox_relays"
WHERE ifnull(knows, 0) < ?1 AND seen_at > CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) - ?2;
