-- Switches to the new columns and tables, and stops the relays and commands of older releases. Their publishers continue.
--
-- Their claims, fan-outs and purges name the index phase or dead, and fail once it is gone. Dropping an index waits for all open
-- transactions on the table, so no claim is halfway done by then. Their publishers name the index dedup, which keeps its name.

-- The indexes are built while publishers and relays continue. No row has a subscriber yet, so duplicates are found as before.
-- Older publishers use the last row that they find by a dedup key. DESC makes that the published message rather than a copy.
SET @outbox_step = IF(NOT EXISTS (SELECT 1 FROM information_schema.statistics
    WHERE table_schema = DATABASE() AND table_name = 'outbox' AND index_name = 'route'),
    'ALTER TABLE `outbox`
        ADD KEY `route` (`topic`, `subscriber`, `lane`, `blocked_key`, `version`, `sealed`, `share`, `phase`, `phase_at`, `seq`, `id`),
        ADD KEY `copies` (`message_id`),
        ADD KEY `remembered` (`remembered_until`),
        DROP KEY `dedup`,
        ADD UNIQUE KEY `dedup` (`topic`, `dedup_key`, `subscriber` DESC),
        LOCK = NONE',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;

SET @outbox_step = IF(EXISTS (SELECT 1 FROM information_schema.statistics
    WHERE table_schema = DATABASE() AND table_name = 'outbox' AND index_name = 'phase'),
    'ALTER TABLE `outbox` DROP KEY `phase`, RENAME KEY `dead` TO `died`, LOCK = NONE',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;

-- UUID_SHORT() grows with every call. The mask removes the server's id from its highest byte.
ALTER TABLE `outbox` ALTER COLUMN `seq` SET DEFAULT (UUID_SHORT() & 72057594037927935);

-- An older command names no subscriber, so its discard fails.
ALTER TABLE `outbox_discarded` ALTER COLUMN `subscriber` DROP DEFAULT;

SET @outbox_step = IF(EXISTS (SELECT 1 FROM information_schema.table_constraints
    WHERE table_schema = DATABASE() AND table_name = 'outbox_subscribers' AND constraint_type = 'FOREIGN KEY'),
    'ALTER TABLE `outbox_subscribers` DROP FOREIGN KEY `unsubscribe_outbox`',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;

SET @outbox_step = IF(EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = DATABASE() AND table_name = 'outbox_subscribers' AND column_name = 'name'),
    'ALTER TABLE `outbox_subscribers` RENAME COLUMN `name` TO `subscriber`',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;

-- The two old control tables are renamed before they are copied, so that no change is lost in between. If an earlier run has already
-- dropped them, empty ones stand in.
SET @outbox_step = IF(EXISTS (SELECT 1 FROM information_schema.tables
    WHERE table_schema = DATABASE() AND table_name = 'outbox_paused'),
    'RENAME TABLE `outbox_paused` TO `outbox_old_paused`',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;

SET @outbox_step = IF(EXISTS (SELECT 1 FROM information_schema.tables
    WHERE table_schema = DATABASE() AND table_name = 'outbox_duties'),
    'RENAME TABLE `outbox_duties` TO `outbox_old_duties`',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;

CREATE TABLE IF NOT EXISTS `outbox_old_paused` (
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
    `reason` LONGTEXT,
    `paused_at` DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6))
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4;

CREATE TABLE IF NOT EXISTS `outbox_old_duties` (
    `name` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
    `holder` BINARY(16) NOT NULL,
    `held_until` DATETIME(6) NOT NULL
) ENGINE = InnoDB;

START TRANSACTION;

UPDATE `outbox_subscribers` SET `subscriber` = '(unnamed)' WHERE `subscriber` = '';

INSERT IGNORE INTO `outbox_topics` (`topic`, `has_unnamed_handler`)
SELECT `topic`, MAX(`subscriber` = '(unnamed)') FROM `outbox_subscribers` GROUP BY `topic`;

-- The two reasons mark pauses that existed only for older relays. The second one has backticks in place of the underscores.
REPLACE INTO `outbox_pauses` (`topic`, `subscriber`, `reason`, `paused_at`)
SELECT SUBSTRING_INDEX(`topic`, '@', 1),
    IF(INSTR(`topic`, '@') = 0, '', IFNULL(NULLIF(SUBSTRING_INDEX(`topic`, '@', -1), ''), '(unnamed)')),
    `reason`, `paused_at`
FROM `outbox_old_paused`
WHERE INSTR(`topic`, '/') = 0
    AND CAST(IFNULL(`reason`, '') AS BINARY) <> 'delivered to subscribers'
    AND CAST(IFNULL(`reason`, '') AS BINARY) NOT LIKE 'all topics are paused until _outbox resume --all_';

-- The row 'TOPIC/until' has the end of an outage as its time, and the rest as JSON in its reason.
REPLACE INTO `outbox_outages` (`topic`, `subscriber`, `handler`, `reason`, `since`, `until`)
SELECT SUBSTRING_INDEX(SUBSTRING_INDEX(`topic`, '/', 1), '@', 1),
    IF(INSTR(`topic`, '@') = 0, '', SUBSTRING_INDEX(SUBSTRING_INDEX(`topic`, '/', 1), '@', -1)),
    IF(JSON_TYPE(JSON_EXTRACT(`reason`, '$.handler')) = 'STRING', JSON_UNQUOTE(JSON_EXTRACT(`reason`, '$.handler')), NULL),
    IFNULL(JSON_UNQUOTE(JSON_EXTRACT(`reason`, '$.why')), ''),
    IFNULL(TIMESTAMP'1970-01-01 00:00:00' + INTERVAL CAST(JSON_EXTRACT(`reason`, '$.since') AS SIGNED) SECOND, `paused_at`),
    `paused_at`
FROM `outbox_old_paused`
WHERE `topic` LIKE '%/until' AND JSON_VALID(`reason`);

REPLACE INTO `outbox_settings` (`name`, `value`)
SELECT 'environment', `reason` FROM `outbox_old_paused` WHERE `topic` = '/environment' AND `reason` IS NOT NULL;

-- An older relay keeps its lanes until its hold ends, because its handlers may run until then.
REPLACE INTO `outbox_lanes` (`topic`, `subscriber`, `lane`, `holder`, `held_until`)
SELECT SUBSTRING_INDEX(SUBSTRING_INDEX(`name`, '/', 1), '@', 1),
    IF(INSTR(`name`, '@') = 0, '',
        IFNULL(NULLIF(SUBSTRING_INDEX(SUBSTRING_INDEX(`name`, '/', 1), '@', -1), ''), '(unnamed)')),
    CAST(RIGHT(`name`, 2) AS SIGNED) + 1, `holder`, `held_until`
FROM `outbox_old_duties`
WHERE `name` REGEXP '^[^/]+/(0[0-9]|1[0-5])$';

-- The names have the forms '/schedule/HASH/TOPIC' and '/enabled/HASH/TOPIC'.
REPLACE INTO `outbox_schedules` (`topic`, `pattern_hash`, `last_tick`, `enabled_at`)
SELECT SUBSTRING_INDEX(tick.`name`, '/', -1), SUBSTRING_INDEX(SUBSTRING_INDEX(tick.`name`, '/', 3), '/', -1),
    tick.`held_until`, enabled.`held_until`
FROM `outbox_old_duties` AS tick
LEFT JOIN `outbox_old_duties` AS enabled ON enabled.`name` = CONCAT('/enabled/', SUBSTRING(tick.`name`, 11))
WHERE tick.`name` LIKE '/schedule/%/%';

REPLACE INTO `outbox_locks` (`name`, `holder`, `held_until`)
SELECT `name`, `holder`, `held_until` FROM `outbox_old_duties` WHERE INSTR(`name`, '/') = 0;

-- These relays cannot work any more, and their routes are in the old format. Live ones stay, so that the transition cannot end yet.
DELETE FROM `outbox_relays` WHERE `knows` IS NULL AND `seen_at` <= UTC_TIMESTAMP(6) - INTERVAL 30 SECOND;

COMMIT;

DROP TABLE `outbox_old_paused`, `outbox_old_duties`;
