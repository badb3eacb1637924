-- name: note
INSERT INTO "public"."outbox_journal"
    (id, part, operator, action, topic, subscriber, message, key, filter, count, reason, replaced, request)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13);

-- name: count
SELECT coalesce(sum(count), 0)::bigint FROM "public"."outbox_journal" WHERE id = $1;

-- name: list
-- A change that took several transactions is stored in parts, and listed as one entry.
SELECT j.id, j.at, j.operator, j.role, j.action, j.topic, j.subscriber, j.message, j.key, j.filter,
    (SELECT sum(part.count)::bigint FROM "public"."outbox_journal" AS part WHERE part.id = j.id), j.reason,
    CASE WHEN NOT $7 THEN j.replaced END, j.request
FROM "public"."outbox_journal" AS j
WHERE j.part = 0
    AND ($1::text IS NULL OR j.topic IS NULL OR j.topic = $1 COLLATE "C" OR (j.topic COLLATE "C", j.subscriber) = ($2, $3))
    AND ($4::uuid IS NULL OR j.message = $4)
    AND ($5::uuid IS NULL OR j.id < $5)
ORDER BY j.id DESC
LIMIT $6;

-- name: savepoint
SAVEPOINT journal_entry;

-- name: roll_back
ROLLBACK TO SAVEPOINT journal_entry;

-- name: release
RELEASE SAVEPOINT journal_entry;
