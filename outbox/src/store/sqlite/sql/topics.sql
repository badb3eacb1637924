-- name: list
SELECT topic, ordered, has_unnamed_handler, order_group, received FROM "main"."outbox_topics";

-- name: unnamed
SELECT 1 FROM "main"."outbox_topics" WHERE topic = ?1 AND has_unnamed_handler;

-- name: record
-- Locks the row even if no flag changes.
INSERT INTO "main"."outbox_topics" AS t (topic, ordered, has_unnamed_handler) VALUES (?1, ?2, ?3)
ON CONFLICT (topic) DO UPDATE
SET ordered = t.ordered OR excluded.ordered, has_unnamed_handler = t.has_unnamed_handler OR excluded.has_unnamed_handler;

-- name: forget_order
UPDATE "main"."outbox_topics" SET ordered = false, order_group = NULL WHERE topic = ?1 AND ordered;

-- name: join_group
UPDATE "main"."outbox_topics" SET order_group = ?2 WHERE topic = ?1 AND order_group IS NULL;

-- name: leave_group
UPDATE "main"."outbox_topics" SET order_group = NULL WHERE topic = ?1 AND order_group IS NOT NULL;

-- name: members
-- Returns the other topics of a topic's group.
SELECT other.topic FROM "main"."outbox_topics" AS own
JOIN "main"."outbox_topics" AS other ON other.order_group = own.order_group AND other.topic <> own.topic
WHERE own.topic = ?1;
