-- name: list
SELECT topic, subscriber, since FROM "main"."outbox_subscribers" ORDER BY topic, subscriber;

-- name: of_topic
SELECT topic, subscriber, since FROM "main"."outbox_subscribers" WHERE topic = ?1;

-- name: subscribe
-- Binds `[[topic, subscriber, newest], ...]`, where `newest` is the `since` of the topic's newest subscriber, in microseconds. The new
-- `since` is later, whatever the clock says. The column `subscribers_as_of` relies on that.
INSERT INTO "main"."outbox_subscribers" (topic, subscriber, since)
SELECT value->>0, value->>1, max({{now}}, (value->>2) / 1000 + 1) FROM json_each(?1);

-- name: unsubscribe
DELETE FROM "main"."outbox_subscribers" WHERE topic = ?1 AND subscriber = ?2;

-- name: candidates
SELECT o.id, coalesce(o.message_id, o.id), o.created_at, o.available_at, ifnull(o.seq, o.rowid), o.subscribers_as_of,
    coalesce(o.erased_at, o.remembered_until) IS NOT NULL,
    EXISTS (SELECT 1 FROM "main"."outbox" AS there INDEXED BY "outbox_copies"
        WHERE there.message_id = coalesce(o.message_id, o.id) AND there.subscriber = ?2 AND there.state IN ('pending', 'processing'))
FROM "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1"
WHERE o.id IN (SELECT value FROM json_each(?1));

-- name: move
-- A row loses its dedup key if the key is already taken in the new queue.
UPDATE "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1"
SET subscriber = ?2, dedup_key = CASE WHEN EXISTS (SELECT 1 FROM "main"."outbox" AS taken INDEXED BY "outbox_dedup_keys"
    WHERE taken.topic = o.topic AND taken.dedup_key = o.dedup_key AND taken.subscriber = ?2) THEN NULL ELSE o.dedup_key END
WHERE o.id IN (SELECT value FROM json_each(?1))
    AND (o.state <> 'processing' OR o.leased_until <= {{now}});

-- name: as_published
-- An original that has moved back to its topic is no longer a subscriber's row. A copy keeps the id of its message.
UPDATE "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1" SET message_id = NULL, copies = NULL, subscribers_as_of = NULL
WHERE o.id IN (SELECT value FROM json_each(?1)) AND o.subscriber = '' AND o.id = o.message_id;

-- name: drop
DELETE FROM "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1"
WHERE o.id IN (SELECT value FROM json_each(?1)) AND (o.state = 'pending'
    OR (o.state = 'processing' AND o.leased_until <= {{now}}));

-- name: keep_lanes
UPDATE "main"."outbox_lanes" SET held_until = {{now}} + ?4
WHERE topic = ?1 AND subscriber = ?2 AND holder = ?3 AND held_until > {{now}};
