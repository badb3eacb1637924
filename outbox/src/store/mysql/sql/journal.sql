-- name: note
INSERT INTO `outbox_journal`
    (id, part, operator, role, action, topic, subscriber, message, `key`, filter, count, reason, replaced, request)
VALUES (?1, ?2, ?3, CURRENT_USER(), ?4, CONVERT(CONVERT(?5 USING utf8mb4) USING ascii), ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13);

-- name: count
SELECT CAST(IFNULL(SUM(j.count), 0) AS SIGNED) FROM `outbox_journal` AS j WHERE j.id = ?1;

-- name: list
-- A change that took several transactions is stored in parts, and listed as one entry.
SELECT j.id, {{micros(j.at)}}, j.operator, j.role, j.action, j.topic, j.subscriber, j.message, j.`key`,
    j.filter, CAST((SELECT SUM(part.count) FROM `outbox_journal` AS part WHERE part.id = j.id) AS SIGNED), j.reason,
    CASE WHEN NOT ?7 THEN j.replaced END, j.request
FROM `outbox_journal` AS j
WHERE j.part = 0
    AND (?1 IS NULL OR j.topic IS NULL OR j.topic = {{ascii(?1)}}
        OR (j.topic = {{ascii(?2)}} AND j.subscriber = {{ascii(?3)}}))
    AND (?4 IS NULL OR j.message = ?4)
    AND (?5 IS NULL OR j.id < ?5)
ORDER BY j.id DESC
LIMIT ?6;
