-- Moves the unsent rows of the hand-written table `my_outbox` into the outbox. Stop the loop that sends them first. You can run this
-- script again. A trigger moves the rows that old programs write later.
--
-- Adapt the columns to your table: id, topic, key, payload, created_at and published_at. If your rows have no key, write NULL for it.
-- An id that is a UUID is kept. Rows are ordered by their id if it is a number, and otherwise by created_at.
-- Times must be in UTC. The triggers run with the privileges of this account, so keep the account until you drop them.

-- Writers wait until the end, so that no new row overtakes the older rows of its key.
SET @outbox_autocommit = @@SESSION.autocommit;
SET SESSION autocommit = 0;
LOCK TABLES `my_outbox` WRITE, `my_outbox` AS unsent READ, `outbox` WRITE;

DROP TRIGGER IF EXISTS `my_outbox_noted`;
DROP TRIGGER IF EXISTS `my_outbox_handed_over`;

-- Messages are delivered in the order of their due times. Those are counted back from the oldest row, so newer messages come later.
SET @outbox_oldest = (SELECT LEAST(MIN(created_at), UTC_TIMESTAMP(6)) FROM `my_outbox` WHERE published_at IS NULL);

-- A number has the coercibility 5 or more, unlike a column of text or bytes. CONCAT() lets the id have any type.
INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `created_at`, `available_at`)
SELECT IF(LENGTH(unsent.id) = 16, CONCAT(unsent.id),
        UNHEX(REPLACE(IF(LENGTH(unsent.id) = 36, CONCAT(unsent.id), CONCAT(UUID())), '-', ''))),
    unsent.topic, unsent.`key`, unsent.payload, unsent.created_at,
    CAST(@outbox_oldest AS DATETIME(6)) - INTERVAL ROW_NUMBER() OVER (
        ORDER BY IF(COERCIBILITY(unsent.id) >= 5 AND LENGTH(unsent.id) < 36, NULL, unsent.created_at) DESC, unsent.id DESC) MICROSECOND
FROM `my_outbox` AS unsent
WHERE unsent.published_at IS NULL
ON DUPLICATE KEY UPDATE `id` = `outbox`.`id`;

UPDATE `my_outbox` SET published_at = UTC_TIMESTAMP(6) WHERE published_at IS NULL;

COMMIT;

-- The second trigger marks a row with a fixed time. The first copies it, unless it was skipped as a duplicate.
-- Write each of your columns as NEW.name, because the server checks only such names before the trigger runs.
CREATE TRIGGER `my_outbox_handed_over` AFTER INSERT ON `my_outbox` FOR EACH ROW
    INSERT INTO `outbox` (`id`, `topic`, `key`, `payload`, `created_at`)
    SELECT IF(LENGTH(NEW.id) = 16, CONCAT(NEW.id),
            UNHEX(REPLACE(IF(LENGTH(NEW.id) = 36, CONCAT(NEW.id), CONCAT(UUID())), '-', ''))),
        NEW.topic, NEW.`key`, NEW.payload, NEW.created_at
    FROM DUAL WHERE NEW.published_at = '2000-01-01';

CREATE TRIGGER `my_outbox_noted` BEFORE INSERT ON `my_outbox` FOR EACH ROW
    SET NEW.published_at = IFNULL(NEW.published_at, '2000-01-01');

UNLOCK TABLES;
SET SESSION autocommit = @outbox_autocommit;
