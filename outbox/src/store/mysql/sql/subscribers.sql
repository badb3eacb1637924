-- name: list
SELECT topic, subscriber, {{micros(since)}} FROM `outbox_subscribers` ORDER BY topic, subscriber;

-- name: of_topic
SELECT topic, subscriber, {{micros(since)}} FROM `outbox_subscribers` WHERE topic = ?1;

-- name: subscribe
-- Binds `[[topic, subscriber, newest], ...]`, where `newest` is the `since` of the topic's newest subscriber, in microseconds. The new
-- `since` is later, whatever the clock says. The column `subscribers_as_of` relies on that.
--
-- A topic's lock does not reach the other nodes of a Galera cluster, so one of them may have just added the same subscriber.
INSERT INTO `outbox_subscribers` (topic, subscriber, since)
SELECT e_topic, e_subscriber, GREATEST(UTC_TIMESTAMP(6), TIMESTAMP'1970-01-01 00:00:00' + INTERVAL (e_newest + 1) MICROSECOND)
FROM JSON_TABLE(?1, '$[*]' COLUMNS (
    e_topic VARCHAR(255) PATH '$[0]', e_subscriber VARCHAR(255) PATH '$[1]', e_newest BIGINT PATH '$[2]')) AS e
ON DUPLICATE KEY UPDATE since = since;

-- name: unsubscribe
DELETE FROM `outbox_subscribers` WHERE topic = ?1 AND subscriber = ?2;

-- name: candidates
SELECT o.id, coalesce(o.message_id, o.id), {{micros(o.created_at)}}, {{micros(o.available_at)}}, CAST(o.seq AS SIGNED),
    {{micros(o.subscribers_as_of)}}, coalesce(o.erased_at, o.remembered_until) IS NOT NULL,
    (SELECT there.id FROM `outbox` AS there FORCE INDEX (copies)
        WHERE there.message_id = coalesce(o.message_id, o.id) AND there.subscriber = ?2 AND there.state IN ('pending', 'processing')
        LIMIT 1) IS NOT NULL
FROM {{rows_by_id(?1, asked)}};

-- name: move
-- A row loses its dedup key if the key is already taken in the new queue.
UPDATE {{rows_by_id(?1, asked)}}
LEFT JOIN `outbox` AS taken FORCE INDEX (dedup) ON taken.topic = o.topic AND taken.dedup_key = o.dedup_key AND taken.subscriber = ?2
SET o.subscriber = ?2, o.dedup_key = IF(taken.id IS NULL, o.dedup_key, NULL)
WHERE o.state <> 'processing' OR o.leased_until <= UTC_TIMESTAMP(6);

-- name: as_published
-- An original that has moved back to its topic is no longer a subscriber's row. A copy keeps the id of its message.
UPDATE {{rows_by_id(?1, asked)}}
SET o.message_id = NULL, o.copies = NULL, o.subscribers_as_of = NULL
WHERE o.subscriber = '' AND o.id = o.message_id;

-- name: drop
DELETE o FROM {{rows_by_id(?1, asked)}}
WHERE o.state = 'pending' OR (o.state = 'processing' AND o.leased_until <= UTC_TIMESTAMP(6));

-- name: keep_lanes
UPDATE `outbox_lanes` SET held_until = UTC_TIMESTAMP(6) + INTERVAL ?4 MICROSECOND
WHERE topic = ?1 AND subscriber = ?2 AND holder = ?3 AND held_until > UTC_TIMESTAMP(6);
