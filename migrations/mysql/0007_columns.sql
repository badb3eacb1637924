-- Adds a column or a table for every fact that format 6 encodes in another column. Nothing uses them until migration 8.
--
-- MySQL has no ADD COLUMN IF NOT EXISTS, so each ALTER is prepared only if the catalog shows that it has not run yet. Every new column
-- has a constant default, which lets the server add it without copying the table. A CHECK would force a copy, so there is none.

-- subscriber         Empty for a message as it was published. Otherwise the subscriber of this copy: a name, or '(unnamed)'.
-- lane               From 1 to 16 in an ordered topic, otherwise 0.
-- blocked_key        The hash of the key while the row is in the queue of a blocked key, otherwise 0.
-- sealed             Whether the payload is encrypted.
-- share              The tenant's group, from 1 to 16. It is 0 without a tenant, and in a lane.
-- seq                Orders the rows of a lane that have the same due time. Migration 8 sets its real default.
-- fencing_token      Drawn at random by each claim, and cleared by each settle.
-- claimed_by         The id of the relay that claimed the row last.
-- retry_at           When the row that blocks its key is attempted again.
-- message_id         In a subscriber's copy: the id of the published message.
-- copies             In a subscriber's copy: the number of subscribers that the message was fanned out to.
-- subscribers_as_of  The `since` of the newest subscriber at the fan-out. Every subscriber that had joined by then got its own copy.
-- expires_from       The time from which the expiry counts.
-- expires_after_ms   How long after that time the message expires.
-- on_expiry          'dead', 'delete', or 'deliver' if a redrive has lifted the expiry.
-- late_replacements  Set if the message was published as a replacement: how many times in a row it was replaced while overdue.
-- dedup_window_ms    How long the id and the dedup key are remembered after the delivery.
-- remembered_until   The end of that time, once the payload is gone.
-- erased_at          When an operator erased the contents.
SET @outbox_step = IF(NOT EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = DATABASE() AND table_name = 'outbox' AND column_name = 'subscriber'),
    'ALTER TABLE `outbox`
        ADD COLUMN `subscriber` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT '''',
        ADD COLUMN `lane` SMALLINT NOT NULL DEFAULT 0,
        ADD COLUMN `blocked_key` BIGINT NOT NULL DEFAULT 0,
        ADD COLUMN `sealed` BOOLEAN NOT NULL DEFAULT FALSE,
        ADD COLUMN `share` SMALLINT NOT NULL DEFAULT 0,
        ADD COLUMN `seq` BIGINT NOT NULL DEFAULT 0,
        ADD COLUMN `fencing_token` BINARY(16),
        ADD COLUMN `claimed_by` BINARY(16),
        ADD COLUMN `retry_at` DATETIME(6),
        ADD COLUMN `message_id` BINARY(16),
        ADD COLUMN `copies` INT,
        ADD COLUMN `subscribers_as_of` DATETIME(6),
        ADD COLUMN `expires_from` DATETIME(6),
        ADD COLUMN `expires_after_ms` BIGINT,
        ADD COLUMN `on_expiry` VARCHAR(16) CHARACTER SET ascii COLLATE ascii_bin,
        ADD COLUMN `late_replacements` INT,
        ADD COLUMN `dedup_window_ms` BIGINT,
        ADD COLUMN `remembered_until` DATETIME(6),
        ADD COLUMN `erased_at` DATETIME(6)',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;

-- The relay's name, its handlers that are unavailable (JSON), and the newest table format that it knows.
SET @outbox_step = IF(NOT EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = DATABASE() AND table_name = 'outbox_relays' AND column_name = 'knows'),
    'ALTER TABLE `outbox_relays` ADD COLUMN `name` LONGTEXT, ADD COLUMN `unavailable` LONGTEXT, ADD COLUMN `knows` INT',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;

SET @outbox_step = IF(NOT EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = DATABASE() AND table_name = 'outbox_discarded' AND column_name = 'subscriber'),
    'ALTER TABLE `outbox_discarded`
        ADD COLUMN `subscriber` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT '''',
        ADD COLUMN `message_id` BINARY(16),
        ADD KEY `copies` (`message_id`)',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;

SET @outbox_step = IF(NOT EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = DATABASE() AND table_name = 'outbox_journal' AND column_name = 'subscriber'),
    'ALTER TABLE `outbox_journal` ADD COLUMN `subscriber` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT ''''',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;

-- The pauses that operators have set. No relay claims from a paused queue.
CREATE TABLE IF NOT EXISTS `outbox_pauses` (
    -- '*' pauses all topics.
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    -- Empty if the pause applies to the topic and all its subscribers.
    `subscriber` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT '',
    `reason` LONGTEXT,
    `paused_at` DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    PRIMARY KEY (`topic`, `subscriber`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4;

-- Outages that handlers have reported. No relay claims from the queue until the outage ends.
CREATE TABLE IF NOT EXISTS `outbox_outages` (
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    -- Empty for the unnamed handler.
    `subscriber` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT '',
    `handler` LONGTEXT,
    `reason` LONGTEXT NOT NULL,
    `since` DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    `until` DATETIME(6) NOT NULL,
    PRIMARY KEY (`topic`, `subscriber`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4;

-- Facts about the whole outbox: 'environment', 'transition' and 'unnamed handlers'.
CREATE TABLE IF NOT EXISTS `outbox_settings` (
    `name` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
    `value` LONGTEXT NOT NULL
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4
    /*!80017 COLLATE utf8mb4_0900_bin */ /*M! COLLATE utf8mb4_nopad_bin */;

-- What relays have declared about a topic. A topic's row is also the lock for changing its subscribers.
CREATE TABLE IF NOT EXISTS `outbox_topics` (
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
    `ordered` BOOLEAN NOT NULL DEFAULT FALSE,
    `has_unnamed_handler` BOOLEAN NOT NULL DEFAULT FALSE,
    -- The topics of a group share one order for each key.
    `order_group` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin
) ENGINE = InnoDB;

-- Which relay holds each lane of an ordered topic, and until when.
CREATE TABLE IF NOT EXISTS `outbox_lanes` (
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    `subscriber` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT '',
    -- From 1 to 16.
    `lane` SMALLINT NOT NULL,
    `holder` BINARY(16) NOT NULL,
    `held_until` DATETIME(6) NOT NULL,
    PRIMARY KEY (`topic`, `subscriber`, `lane`)
) ENGINE = InnoDB;

-- The state of each recurring message.
CREATE TABLE IF NOT EXISTS `outbox_schedules` (
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    -- Identifies the pattern and its time zone.
    `pattern_hash` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    -- The last tick that was published.
    `last_tick` DATETIME(6),
    -- When a relay last started with this pattern.
    `enabled_at` DATETIME(6),
    PRIMARY KEY (`topic`, `pattern_hash`)
) ENGINE = InnoDB;

-- Maintenance that one relay at a time does, such as the purge.
CREATE TABLE IF NOT EXISTS `outbox_locks` (
    `name` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
    `holder` BINARY(16) NOT NULL,
    `held_until` DATETIME(6) NOT NULL
) ENGINE = InnoDB;
