-- name: older_relays
SELECT count(*) FROM "public"."outbox_relays"
WHERE coalesce(knows, 0) < $1 AND seen_at > statement_timestamp() - $2 * interval '1 microsecond';
