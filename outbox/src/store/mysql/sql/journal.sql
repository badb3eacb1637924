-- name: note
INSERT INTO `outbox_journal`
    (id, part, operator, role, action, topic, subscriber, message, `key`, filter, count, reason, replaced)
VALUES (?1, ?2, ?3, CURRENT_USER(), ?4, CONVERT(CONVERT(?5 USING utf8mb4) USING ascii), ?6, ?7, ?8, ?9, ?10, ?11, ?12);

-- name: list
-- A change that took several transactions is stored in parts, and listed as one entry.
SELECT j.id, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', j.at), j.operator, j.role, j.action, j.topic, j.subscriber, j.message, j.`key`,
    j.filter, CAST((SELECT SUM(part.count) FROM `outbox_journal` AS part WHERE part.id = j.id) AS SIGNED), j.reason,
    j.replaced
FROM `outbox_journal` AS j
WHERE j.part = 0
    AND (?1 IS NULL OR j.topic = CONVERT(CONVERT(?1 USING utf8mb4) USING ascii) COLLATE ascii_bin
        OR (j.topic = CONVERT(CONVERT(?2 USING utf8mb4) USING ascii) COLLATE ascii_bin
            AND j.subscriber = CONVERT(CONVERT(?3 USING utf8mb4) USING ascii) COLLATE ascii_bin))
    AND (?4 IS NULL OR j.message = ?4)
    AND (?5 IS NULL OR j.id < ?5)
ORDER BY j.id DESC
LIMIT ?6;
