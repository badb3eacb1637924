-- Adds what a relay needs in order to receive messages from a broker. No table is copied, and every statement can be run again.

-- One row for each source. A relay locks it while it stores a batch, so the batches of a source are stored one after another.
CREATE TABLE IF NOT EXISTS `outbox_sources` (
    `name` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
    -- For a source that one relay at a time reads: the reader's fencing token, the end of its lease, and the broker's position of the
    -- last stored record.
    `holder` BINARY(16),
    `held_until` DATETIME(6),
    `position` LONGTEXT,
    -- How many records have been read, and how many of them were stored as unrouted.
    `records` BIGINT NOT NULL DEFAULT 0,
    `unrouted` BIGINT NOT NULL DEFAULT 0,
    -- A hash of the settings under which all unrouted records after the first `routing_since` were stored.
    `routing` BIGINT,
    `routing_since` BIGINT NOT NULL DEFAULT 0
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4;

-- The ids by which duplicates are detected. They are UTF-8, and compared byte for byte.
CREATE TABLE IF NOT EXISTS `outbox_received` (
    `source` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    `source_id` VARBINARY(512) NOT NULL,
    `received_at` DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    PRIMARY KEY (`source_id`, `source`),
    KEY `received` (`source`, `received_at`)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

-- For a received message: its source, and the id under which it was published.
SET @outbox_step = IF(NOT EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = DATABASE() AND table_name = 'outbox' AND column_name = 'source_id'),
    'ALTER TABLE `outbox`
        ADD COLUMN `source` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin, ADD COLUMN `source_id` VARCHAR(512)',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;

SET @outbox_step = IF(NOT EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = DATABASE() AND table_name = 'outbox_topics' AND column_name = 'received'),
    'ALTER TABLE `outbox_topics` ADD COLUMN `received` BOOLEAN NOT NULL DEFAULT FALSE',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;
