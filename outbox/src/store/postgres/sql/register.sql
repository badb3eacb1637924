-- name: heartbeat
INSERT INTO "public"."outbox_relays" (id, routes, knows) VALUES ($1, $2::jsonb, $3)
ON CONFLICT (id) DO UPDATE SET routes = excluded.routes, seen_at = excluded.seen_at, knows = excluded.knows;

-- name: forget
DELETE FROM "public"."outbox_relays" AS relay
WHERE relay.id = ANY(ARRAY(
        SELECT id FROM "public"."outbox_relays"
        WHERE seen_at < statement_timestamp() - $1 * interval '1 microsecond'
        FOR UPDATE SKIP LOCKED))
    AND relay.seen_at < statement_timestamp() - $1 * interval '1 microsecond';

-- name: unregister
DELETE FROM "public"."outbox_relays" WHERE id = $1;

-- name: paused
SELECT topic, reason, paused_at
FROM "public"."outbox_paused";

-- name: notify
SELECT pg_notify($1, '');
