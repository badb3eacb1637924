-- name: list
SELECT topic, ordered, has_unnamed_handler FROM "public"."outbox_topics";

-- name: unnamed
SELECT 1 FROM "public"."outbox_topics" WHERE topic = $1 AND has_unnamed_handler;

-- name: record
-- Locks the row even if no flag changes.
INSERT INTO "public"."outbox_topics" AS t (topic, ordered, has_unnamed_handler) VALUES ($1, $2, $3)
ON CONFLICT (topic) DO UPDATE
SET ordered = t.ordered OR excluded.ordered, has_unnamed_handler = t.has_unnamed_handler OR excluded.has_unnamed_handler;

-- name: forget_order
UPDATE "public"."outbox_topics" SET ordered = false WHERE topic = $1 AND ordered;
