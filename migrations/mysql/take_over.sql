-- Moves the unsent rows of the hand-written table `my_outbox` into the outbox, or fails and moves none. Stop the loop that sends them
-- first. Triggers move the rows that old programs write later. They run with the privileges of this account, so keep the account until
-- you drop them. You can run this script again.
--
-- Adapt the six places that are marked ADAPT, and published_at wherever it appears. Use a client that disconnects at the first error,
-- because the tables stay locked until then. MySQL cannot create a trigger within a transaction. If that last step fails, the rows have
-- already moved; correct the error, and run the script again to move those that were written since.

-- ADAPT: list each column once you have mapped it below, or have decided that no message needs it.
SET @outbox_id_column = 'id', @outbox_sent_column = 'published_at';
SET @outbox_mapped = 'topic, key, payload, created_at', @outbox_ignored = '';

-- ADAPT: the time zones of the two times that you map below. Write 'TIMESTAMP' for a column of that type, which needs no zone.
-- For a DATETIME or a text, write the zone in which your programs store it, such as '+00:00'. Write NULL for a time that you do not have.
SELECT 'TIMESTAMP' AS created_zone, NULL AS due_zone INTO @outbox_created_zone, @outbox_due_zone;

SET SESSION sql_mode = 'STRICT_ALL_TABLES';

-- A script cannot raise an error, but sql_mode rejects these texts, and the server's error quotes them.
SET @outbox_refusal = (
    SELECT CONCAT('the script does not know these columns: ', GROUP_CONCAT(column_name ORDER BY ordinal_position SEPARATOR ' '),
        '; map and list them or list them as ignored')
    FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'my_outbox'
        AND NOT FIND_IN_SET(CAST(LOWER(column_name) AS BINARY), CAST(LOWER(REPLACE(
            CONCAT_WS(',', @outbox_id_column, @outbox_sent_column, @outbox_mapped, @outbox_ignored), ' ', '')) AS BINARY)));
SET SESSION sql_mode = IFNULL(CONVERT(@outbox_refusal USING utf8mb4), @@SESSION.sql_mode);

-- The server shows a TIMESTAMP in the session's zone, and does not know the zone of a DATETIME.
SET @outbox_refusal = (
    SELECT CASE
        WHEN CONVERT_TZ('2000-01-01', IFNULL(NULLIF(@outbox_created_zone, 'TIMESTAMP'), '+00:00'),
                IFNULL(NULLIF(@outbox_due_zone, 'TIMESTAMP'), '+00:00')) IS NULL
            THEN 'the server does not know this time zone; write an offset such as +09:00 or load the time zone tables'
        WHEN COUNT(IF(data_type = 'timestamp', 1, NULL)) <> (@outbox_created_zone <=> 'TIMESTAMP') + (@outbox_due_zone <=> 'TIMESTAMP')
            OR COUNT(*) > (@outbox_created_zone IS NOT NULL) + (@outbox_due_zone IS NOT NULL)
            THEN CONCAT('created_zone and due_zone do not fit the mapped times (',
                IFNULL(GROUP_CONCAT(column_name, ' ', data_type ORDER BY ordinal_position SEPARATOR '; '), 'none'),
                '); set them in both places and list other times as ignored')
    END
    FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'my_outbox'
        AND data_type IN ('timestamp', 'datetime', 'date')
        AND FIND_IN_SET(CAST(LOWER(column_name) AS BINARY), CAST(LOWER(REPLACE(@outbox_mapped, ' ', '')) AS BINARY)));
SET SESSION sql_mode = IFNULL(CONVERT(@outbox_refusal USING utf8mb4), @@SESSION.sql_mode);

SET @outbox_sent_is_timestamp = EXISTS (
    SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'my_outbox' AND data_type = 'timestamp'
        AND CAST(LOWER(column_name) AS BINARY) = CAST(LOWER(@outbox_sent_column) AS BINARY));

-- The trigger writes a fixed time into new rows.
SET @outbox_refusal = (
    SELECT CONCAT('marking a new row as sent could fail its INSERT because of ', MIN(rule),
        '; drop that rule or add another column for the mark and set it in the sent rows')
    FROM (
        SELECT CAST(CONCAT('constraint ', c.constraint_name) AS BINARY) AS rule, CAST(LOWER(c.check_clause) AS BINARY) AS definition
        FROM information_schema.table_constraints AS t JOIN information_schema.check_constraints AS c
            ON c.constraint_schema = t.constraint_schema AND c.constraint_name = t.constraint_name /*M! AND c.table_name = t.table_name */
        WHERE t.table_schema = DATABASE() AND t.table_name = 'my_outbox'
        UNION ALL SELECT CONCAT('unique index ', index_name), LOWER(column_name) FROM information_schema.statistics
        WHERE table_schema = DATABASE() AND table_name = 'my_outbox' AND non_unique = 0
        UNION ALL SELECT 'the partition key', LOWER(CONCAT_WS(' ', partition_expression, subpartition_expression))
        FROM information_schema.partitions WHERE table_schema = DATABASE() AND table_name = 'my_outbox'
        UNION ALL SELECT 'a type that is not DATETIME or TIMESTAMP', LOWER(column_name) FROM information_schema.columns
        WHERE table_schema = DATABASE() AND table_name = 'my_outbox' AND data_type NOT IN ('datetime', 'timestamp')
    ) AS rules
    WHERE CONVERT(definition USING latin1) REGEXP CONCAT('\\b', CONVERT(@outbox_sent_column USING latin1), '\\b'));
SET SESSION sql_mode = IFNULL(CONVERT(@outbox_refusal USING utf8mb4), @@SESSION.sql_mode);

-- The outbox would reject the second row with the same UUID, and so fail its INSERT.
SET @outbox_refusal = (
    SELECT 'several rows can have the same id; add a unique index on it or map the id to NULL and list its column as ignored'
    FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'my_outbox'
        AND CAST(LOWER(column_name) AS BINARY) = CAST(LOWER(@outbox_id_column) AS BINARY) AND numeric_precision IS NULL
        AND NOT EXISTS (SELECT 1 FROM information_schema.statistics
            WHERE table_schema = DATABASE() AND table_name = 'my_outbox' AND non_unique = 0 GROUP BY index_name
            HAVING CAST(LOWER(GROUP_CONCAT(column_name)) AS BINARY) = CAST(LOWER(@outbox_id_column) AS BINARY)));
SET SESSION sql_mode = IFNULL(CONVERT(@outbox_refusal USING utf8mb4), @@SESSION.sql_mode);

-- Writers wait until the end, so that no new row overtakes the older rows of its key.
SET @outbox_autocommit = @@SESSION.autocommit;
SET SESSION autocommit = 0;
LOCK TABLES `my_outbox` WRITE, `my_outbox` AS unsent READ, `my_outbox` AS newest READ, `outbox` WRITE;

-- A row that cannot become a message fails this statement, and the error quotes the reason as the value of the version. The newest row
-- is checked even if it is sent, because it shows what the old programs write.
--
-- Messages are delivered in the order of their due times. Those are counted back from the oldest row, so newer messages come later.
INSERT INTO `outbox` (`version`, `id`, `topic`, `key`, `payload`, `headers`, `created_at`, `available_at`)
WITH
-- ADAPT: the message for each of your rows. Write NULL for what your table does not have.
-- An id that is a UUID or has 16 bytes is kept. Rows are ordered by their id if it is a number, and otherwise by created_at.
-- The headers are a JSON object. Do not convert times between zones. A Unix time is '1970-01-01' + INTERVAL unsent.name SECOND, in '+00:00'.
-- Write each time twice, because only UNIX_TIMESTAMP of the column itself tells apart the hour that a change of the clocks repeats.
-- The first condition excludes the rows that your loop skips, for example with unsent.status <> 'cancelled'.
mapped AS (
    SELECT unsent.id AS `id`,
        unsent.topic AS `topic`,
        unsent.`key` AS `key`,
        unsent.payload AS `payload`,
        unsent.created_at AS `created_at`,
        IF(@outbox_created_zone = 'TIMESTAMP', UNIX_TIMESTAMP(unsent.created_at), NULL) AS `created_unix`,
        NULL AS `version`,
        NULL AS `headers`,
        NULL AS `due_at`,
        IF(@outbox_due_zone = 'TIMESTAMP', UNIX_TIMESTAMP(NULL), NULL) AS `due_unix`,
        unsent.published_at IS NULL AS `is_unsent`
    FROM `my_outbox` AS unsent
    WHERE TRUE
        AND (unsent.published_at IS NULL OR unsent.created_at = (SELECT MAX(newest.created_at) FROM `my_outbox` AS newest))),
texts AS (
    SELECT CAST(CONCAT(`id`) AS BINARY) AS `id`, CONVERT(`topic` USING utf8mb4) AS `topic`, CONVERT(`key` USING utf8mb4) AS `key`,
        CONVERT(`payload` USING utf8mb4) AS `payload`, CONVERT(IFNULL(`version`, 1) USING utf8mb4) AS `version`,
        NULLIF(CONVERT(`headers` USING utf8mb4), 'null') AS `headers`,
        CONVERT(`created_at` USING utf8mb4) AS `created`, CONVERT(`due_at` USING utf8mb4) AS `due`,
        `created_unix`, IFNULL(`due_unix`, IF(@outbox_due_zone = 'TIMESTAMP', UNIX_TIMESTAMP(`due_at`), NULL)) AS `due_unix`, `is_unsent`
    FROM mapped WHERE `is_unsent` OR `payload` IS NOT NULL),
checked AS (
    SELECT texts.*, CASE
        WHEN (`topic` COLLATE utf8mb4_bin REGEXP '^[a-z0-9._-]{1,255}$') IS NOT TRUE
            THEN 'its topic must have only a-z 0-9 . - _'
        WHEN CHAR_LENGTH(`key`) > 1024 THEN 'its key is too long'
        WHEN JSON_VALID(`payload`) IS NOT TRUE THEN 'its payload is not JSON'
        WHEN `version` NOT REGEXP '^[1-9][0-9]{0,8}$' THEN 'its version is not a number from 1 on'
        WHEN NOT JSON_VALID(`headers`) OR `headers` NOT REGEXP '^\\s*[{]' THEN 'its headers are not a JSON object'
        WHEN `created` NOT REGEXP '^(19[7-9]|[2-8][0-9]{2})[0-9]-[0-9]{2}-[0-9]{2}([ T][0-9:.]+)?$'
            OR `due` NOT REGEXP '^[0-8][0-9]{3}-[0-9]{2}-[0-9]{2}([ T][0-9:.]+)?$' THEN 'a time cannot be read'
        WHEN `created` IS NOT NULL AND @outbox_created_zone IS NULL THEN 'set created_zone'
        WHEN `due` IS NOT NULL AND @outbox_due_zone IS NULL THEN 'set due_zone'
    END AS `fault` FROM texts),
-- CONVERT_TZ leaves a time after January 2038 as it is, so such a time gets the offset that its zone has then.
timed AS (
    SELECT checked.*,
        CASE WHEN `fault` IS NULL AND `created` IS NOT NULL THEN
            IF(@outbox_created_zone = 'TIMESTAMP', CAST('1970-01-01' AS DATETIME(6)) + INTERVAL `created_unix` SECOND,
                CAST(`created` AS DATETIME(6)) + INTERVAL TIMESTAMPDIFF(SECOND, LEAST(`created`, '2038-01-01'),
                    CONVERT_TZ(LEAST(`created`, '2038-01-01'), @outbox_created_zone, '+00:00')) SECOND)
        ELSE UTC_TIMESTAMP(6) END AS `created_at`,
        CASE WHEN `fault` IS NULL AND `due` > '1971' THEN
            IF(@outbox_due_zone = 'TIMESTAMP', CAST('1970-01-01' AS DATETIME(6)) + INTERVAL `due_unix` SECOND,
                CAST(`due` AS DATETIME(6)) + INTERVAL TIMESTAMPDIFF(SECOND, LEAST(`due`, '2038-01-01'),
                    CONVERT_TZ(LEAST(`due`, '2038-01-01'), @outbox_due_zone, '+00:00')) SECOND)
        END AS `due_at`
    FROM checked)
SELECT IF(`fault` IS NULL, `version`,
        CONCAT('row ', IFNULL(CONVERT(IF(LENGTH(`id`) = 16, HEX(`id`), `id`) USING utf8mb4), ''), ' cannot become a message: ', `fault`)),
    IF(LENGTH(`id`) = 16, `id`, UNHEX(REPLACE(
        IF(CONVERT(`id` USING latin1) REGEXP '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$', `id`,
            CAST(CONCAT(UUID()) AS BINARY)), '-', ''))),
    `topic`, `key`, `payload`, `headers`, `created_at`,
    IF(`due_at` > UTC_TIMESTAMP(6), `due_at`,
        LEAST(MIN(`created_at`) OVER (), UTC_TIMESTAMP(6)) - INTERVAL ROW_NUMBER() OVER (
            ORDER BY IF(CONVERT(`id` USING latin1) REGEXP '^[0-9]+$', LPAD(`id`, 40, '0'), NULL) DESC,
                `created_at` DESC, `id` DESC) MICROSECOND)
FROM timed WHERE `is_unsent` OR `fault` IS NOT NULL;

-- This is -1 if a client has continued after an error.
SET @outbox_moved = ROW_COUNT();

-- ADAPT: exclude the same rows as above, for example with status <> 'cancelled'.
UPDATE `my_outbox` SET published_at = IF(@outbox_sent_is_timestamp, NOW(6),
    CONVERT_TZ(UTC_TIMESTAMP(6), '+00:00', IFNULL(NULLIF(@outbox_created_zone, 'TIMESTAMP'), '+00:00')))
WHERE TRUE
    AND published_at IS NULL AND @outbox_moved > 0;

SET @outbox_refusal = IF(ROW_COUNT() = @outbox_moved, NULL,
    'the copy and the UPDATE select different rows; give both the same condition');
SET SESSION sql_mode = IFNULL(CONVERT(@outbox_refusal USING utf8mb4), @@SESSION.sql_mode);

-- MariaDB hides constraints from an account that has its privileges only on tables, so try the trigger's mark on one row.
SAVEPOINT outbox_trial;
UPDATE `my_outbox` SET published_at = '2000-01-01' WHERE published_at IS NOT NULL LIMIT 1;
ROLLBACK TO SAVEPOINT outbox_trial;

COMMIT;

DROP TRIGGER IF EXISTS `my_outbox_noted`;
DROP TRIGGER IF EXISTS `my_outbox_handed_over`;

-- The first trigger copies a marked row, unless it was skipped as a duplicate. It runs in the writer's session, whatever its time zone.
-- ADAPT: the same created_zone and due_zone as above.
CREATE TRIGGER `my_outbox_handed_over` AFTER INSERT ON `my_outbox` FOR EACH ROW
    INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `version`, `headers`, `created_at`, `available_at`)
    SELECT IF(LENGTH(@outbox_id) = 16, @outbox_id, UNHEX(REPLACE(
            IF(CONVERT(@outbox_id USING latin1) REGEXP '^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$', @outbox_id,
                CAST(CONCAT(UUID()) AS BINARY)), '-', ''))),
        @outbox_topic, @outbox_key, @outbox_payload, IFNULL(@outbox_version, 1), NULLIF(@outbox_headers, 'null'),
        IFNULL(IF(zones.created_zone = 'TIMESTAMP', CAST('1970-01-01' AS DATETIME(6)) + INTERVAL CAST(@outbox_created_unix AS DECIMAL(20, 6)) SECOND,
            CAST(@outbox_created_at AS DATETIME(6)) + INTERVAL TIMESTAMPDIFF(SECOND, LEAST(@outbox_created_at, '2038-01-01'),
                CONVERT_TZ(LEAST(@outbox_created_at, '2038-01-01'), zones.created_zone, '+00:00')) SECOND), UTC_TIMESTAMP(6)),
        GREATEST(UTC_TIMESTAMP(6), IFNULL(CASE WHEN @outbox_due_at > '1971' THEN
            IF(zones.due_zone = 'TIMESTAMP', CAST('1970-01-01' AS DATETIME(6)) + INTERVAL CAST(@outbox_due_unix AS DECIMAL(20, 6)) SECOND,
                CAST(@outbox_due_at AS DATETIME(6)) + INTERVAL TIMESTAMPDIFF(SECOND, LEAST(@outbox_due_at, '2038-01-01'),
                    CONVERT_TZ(LEAST(@outbox_due_at, '2038-01-01'), IFNULL(zones.due_zone, '+00:00'), '+00:00')) SECOND)
        END, UTC_TIMESTAMP(6)))
    FROM (SELECT 'TIMESTAMP' AS created_zone, NULL AS due_zone) AS zones WHERE NEW.published_at = '2000-01-01';

-- A trigger cannot keep this session's variables, so it repeats the zones. It copies nothing until the second trigger exists.
SET @outbox_refusal = (
    SELECT IF(COUNT(*) > 0, NULL, 'the first trigger has other time zones; give it the same created_zone and due_zone and run again')
    FROM information_schema.triggers WHERE event_object_schema = DATABASE() AND event_object_table = 'my_outbox'
        AND LOCATE(CAST(LOWER(CONVERT(
                CONCAT(QUOTE(@outbox_created_zone), 'AScreated_zone,', QUOTE(@outbox_due_zone), 'ASdue_zone') USING utf8mb4)) AS BINARY),
            CAST(LOWER(REGEXP_REPLACE(action_statement, '[[:space:]]', '')) AS BINARY)));
SET SESSION sql_mode = IFNULL(CONVERT(@outbox_refusal USING utf8mb4), @@SESSION.sql_mode);

-- The second marks a row with a fixed time, if it can become a message. Without strict mode, a value that it cannot convert is no error.
SET SESSION sql_mode = '';
-- ADAPT: the same message and the same condition as above. Write each column as NEW.name, because the server checks only such names.
CREATE TRIGGER `my_outbox_noted` BEFORE INSERT ON `my_outbox` FOR EACH ROW
    SET @outbox_id = CAST(CONCAT(NEW.id) AS BINARY),
        @outbox_topic = CONVERT(NEW.topic USING utf8mb4),
        @outbox_key = CONVERT(NEW.`key` USING utf8mb4),
        @outbox_bytes = CONCAT(NEW.payload),
        @outbox_created_at = CONVERT(NEW.created_at USING utf8mb4),
        @outbox_created_unix = UNIX_TIMESTAMP(NEW.created_at),
        @outbox_version = CONVERT(NULL USING utf8mb4),
        @outbox_headers = CONVERT(NULL USING utf8mb4),
        @outbox_due_at = CONVERT(NULL USING utf8mb4),
        @outbox_due_unix = UNIX_TIMESTAMP(NULL),
        @outbox_is_wanted = TRUE,
        @outbox_payload = CONVERT(@outbox_bytes USING utf8mb4),
        @outbox_due_unix = IFNULL(@outbox_due_unix, UNIX_TIMESTAMP(@outbox_due_at)),
        NEW.published_at = IFNULL(NEW.published_at, IF(@outbox_is_wanted
            AND @outbox_topic COLLATE utf8mb4_bin REGEXP '^[a-z0-9._-]{1,255}$'
            AND IFNULL(CHAR_LENGTH(@outbox_key), 0) <= 1024
            AND JSON_VALID(@outbox_payload)
            AND (CHARSET(@outbox_bytes) <> 'binary' OR CAST(@outbox_payload AS BINARY) = CAST(@outbox_bytes AS BINARY))
            AND IFNULL(@outbox_version, '1') REGEXP '^[1-9][0-9]{0,8}$'
            AND JSON_VALID(IFNULL(@outbox_headers, 'null')) AND IFNULL(@outbox_headers, 'null') REGEXP '^\\s*[{]|^null$'
            AND IFNULL(@outbox_created_at, '1970-01-01') REGEXP '^(19[7-9]|[2-8][0-9]{2})[0-9]-[0-9]{2}-[0-9]{2}([ T][0-9:.]+)?$'
            AND IFNULL(@outbox_due_at, '1970-01-01') REGEXP '^[0-8][0-9]{3}-[0-9]{2}-[0-9]{2}([ T][0-9:.]+)?$', '2000-01-01', NULL));

-- When no old program is left, run the whole script again with the statement below. It fails before that if a row cannot be moved.
-- DROP TABLE `my_outbox`;

UNLOCK TABLES;
SET SESSION autocommit = @outbox_autocommit;
