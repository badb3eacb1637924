-- name: list
SELECT topic, ordered, has_unnamed_handler, order_group, received, services FROM "main"."outbox_topics";

-- name: record
-- Binds `[[topic, ordered, has_unnamed_handler, order_group], ...]`, with 0 or 1 for a flag and '' for no group. Locks the rows in that
-- order, even if nothing changes.
INSERT INTO "main"."outbox_topics" AS t (topic, ordered, has_unnamed_handler, order_group)
SELECT value->>0, value->>1, value->>2, nullif(value->>3, '') FROM json_each(?1) WHERE true
ON CONFLICT (topic) DO UPDATE
SET ordered = t.ordered OR excluded.ordered, has_unnamed_handler = t.has_unnamed_handler OR excluded.has_unnamed_handler,
    order_group = coalesce(t.order_group, excluded.order_group);

-- name: forget_order
UPDATE "main"."outbox_topics" SET ordered = false, order_group = NULL WHERE topic = ?1 AND ordered;

-- name: leave_group
UPDATE "main"."outbox_topics" SET order_group = NULL WHERE topic = ?1 AND order_group IS NOT NULL;

-- name: members
-- Returns the other topics of a topic's group.
SELECT other.topic FROM "main"."outbox_topics" AS own
JOIN "main"."outbox_topics" AS other ON other.order_group = own.order_group AND other.topic <> own.topic
WHERE own.topic = ?1;

-- name: set_services
-- Binds `[[topic, services], ...]`, with the entries as a text. The rows exist, and the caller has locked the row `*`.
UPDATE "main"."outbox_topics" AS t SET services = e.value->>1 FROM json_each(?1) AS e WHERE t.topic = e.value->>0;

-- name: forget_unnamed_handler
UPDATE "main"."outbox_topics" SET has_unnamed_handler = false WHERE topic = ?1;
