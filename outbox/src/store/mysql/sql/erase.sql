-- name: rows
-- A dead letter moves from its key's queue back to the lane. Otherwise it would keep blocking a key whose name has been erased.
UPDATE JSON_TABLE(?1, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
SET o.payload = ?3, o.headers = NULL, o.dedup_key = NULL, o.errors = '[]', o.`key` = NULL,
    o.topic = IF(INSTR(o.topic, '/') > 0, LEFT(o.topic, INSTR(o.topic, '/') + 2), o.topic)
WHERE o.state IN ('dead', 'delivered') AND o.`key` = ?2;

-- name: note_waiting
REPLACE INTO `outbox_discarded` (id, topic, version, attempts, redrives, errors, reason, created_at, died_at)
SELECT o.id, SUBSTRING_INDEX(o.topic, '/', 1), o.version, o.attempts, o.redrives, '[]', ?3, o.created_at, UTC_TIMESTAMP(6)
FROM JSON_TABLE(?1, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
WHERE o.state = 'pending' AND o.`key` = ?2
FOR UPDATE /*!80001 OF o */;

-- name: waiting
DELETE o FROM JSON_TABLE(?1, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
WHERE o.state = 'pending' AND o.`key` = ?2;

-- name: notes
UPDATE `outbox_discarded` SET errors = '[]', `key` = NULL
WHERE CONVERT(CONVERT(?1 USING utf8mb4) USING ascii) COLLATE ascii_bin IN (topic, SUBSTRING_INDEX(topic, '@', 1)) AND `key` = ?2;

-- name: journal
UPDATE `outbox_journal` SET filter = NULL, replaced = NULL, `key` = NULL
WHERE (CONVERT(CONVERT(?1 USING utf8mb4) USING ascii) COLLATE ascii_bin IN (topic, SUBSTRING_INDEX(topic, '@', 1)) OR topic IS NULL)
    AND (`key` = ?2 OR INSTR(filter, ?3) > 0);

-- name: count
SELECT (SELECT COUNT(*) FROM `outbox_discarded`
        WHERE CONVERT(CONVERT(?1 USING utf8mb4) USING ascii) COLLATE ascii_bin IN (topic, SUBSTRING_INDEX(topic, '@', 1)) AND `key` = ?2),
    (SELECT COUNT(*) FROM `outbox_journal`
        WHERE (CONVERT(CONVERT(?1 USING utf8mb4) USING ascii) COLLATE ascii_bin IN (topic, SUBSTRING_INDEX(topic, '@', 1)) OR topic IS NULL)
            AND (`key` = ?2 OR INSTR(filter, ?3) > 0));
