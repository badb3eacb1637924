-- name: list
SELECT topic, subscriber, reason, paused_at FROM "public"."outbox_pauses";

-- name: pause
INSERT INTO "public"."outbox_pauses" (topic, subscriber, reason) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING;

-- name: lock
SELECT 1 FROM "public"."outbox_pauses" WHERE topic = $1 AND subscriber = $2 FOR UPDATE;

-- name: copy
INSERT INTO "public"."outbox_pauses" (topic, subscriber, reason, paused_at)
SELECT p.topic, $3, p.reason, p.paused_at FROM "public"."outbox_pauses" AS p WHERE p.topic = $1 AND p.subscriber = $2
ON CONFLICT DO NOTHING;

-- name: end
DELETE FROM "public"."outbox_pauses" WHERE topic = $1 AND subscriber = $2;

-- name: end_of_topic
DELETE FROM "public"."outbox_pauses" WHERE topic = $1;

-- name: notify
-- With a full queue, a notification would fail the commit.
SELECT pg_notify($1, '') WHERE pg_notification_queue_usage() < 0.5;
