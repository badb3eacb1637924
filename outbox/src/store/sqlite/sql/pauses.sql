-- name: list
SELECT topic, subscriber, reason, paused_at FROM "main"."outbox_pauses";

-- name: pause
INSERT INTO "main"."outbox_pauses" (topic, subscriber, reason) VALUES (?1, ?2, ?3) ON CONFLICT DO NOTHING;

-- name: lock
-- The transaction already holds the file's write lock.
SELECT 1 FROM "main"."outbox_pauses" WHERE topic = ?1 AND subscriber = ?2;

-- name: copy
INSERT INTO "main"."outbox_pauses" (topic, subscriber, reason, paused_at)
SELECT p.topic, ?3, p.reason, p.paused_at FROM "main"."outbox_pauses" AS p WHERE p.topic = ?1 AND p.subscriber = ?2
ON CONFLICT DO NOTHING;

-- name: end
DELETE FROM "main"."outbox_pauses" WHERE topic = ?1 AND subscriber = ?2;

-- name: end_of_topic
DELETE FROM "main"."outbox_pauses" WHERE topic = ?1;
