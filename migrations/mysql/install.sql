-- Creates the tables of the outbox in table format 14. The manual describes every column, on the page about the tables.
-- Each statement commits by itself. If the script is interrupted, run it again. Times are in UTC.

-- A script cannot raise an error, but sql_mode rejects this text, and the server's error quotes it.
SET @outbox_refusal = (SELECT IF(SUM(column_name = 'follows') = 0,
        'the message table already exists: print an upgrade with --from or choose another name with --table', NULL)
    FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'outbox');
SET SESSION sql_mode = IFNULL(CONVERT(@outbox_refusal USING utf8mb4), @@SESSION.sql_mode);

-- The migrations that the tables include, each with the oldest table format whose builds can use the result.
CREATE TABLE IF NOT EXISTS `outbox_history` (
    `version` INT NOT NULL PRIMARY KEY,
    `min_reader` INT NOT NULL,
    `applied_at` DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6))
) ENGINE = InnoDB;

SET @outbox_refusal = (SELECT IF(COUNT(*) IN (0, 14), NULL, 'the tables already exist in another format: run outbox migrate')
    FROM `outbox_history`);
SET SESSION sql_mode = IFNULL(CONVERT(@outbox_refusal USING utf8mb4), @@SESSION.sql_mode);

-- The messages. Texts are compared byte for byte, for which MySQL and MariaDB each read one of the two collations.
CREATE TABLE IF NOT EXISTS `outbox` (
    `id` BINARY(16) NOT NULL DEFAULT (UNHEX(REPLACE(UUID(), '-', ''))) PRIMARY KEY,
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    `version` INT NOT NULL DEFAULT 1 CHECK (`version` >= 1),
    `key` VARCHAR(1024),
    -- The type JSON of MySQL would change large numbers.
    `payload` LONGTEXT NOT NULL CHECK (JSON_VALID(`payload`)),
    `headers` LONGTEXT CHECK (`headers` IS NULL OR (JSON_VALID(`headers`) AND JSON_TYPE(`headers`) = 'OBJECT')),
    `state` ENUM ('pending', 'processing', 'delivered', 'dead') NOT NULL DEFAULT 'pending',
    `attempts` INT NOT NULL DEFAULT 0 CHECK (`attempts` BETWEEN 0 AND 2000000000),
    `unsettled` INT NOT NULL DEFAULT 0 CHECK (`unsettled` BETWEEN 0 AND 2000000000),
    `available_at` DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    `leased_until` DATETIME(6),
    `dedup_key` VARBINARY(1024),
    `errors` LONGTEXT NOT NULL DEFAULT ('[]') CHECK (JSON_VALID(`errors`) AND JSON_TYPE(`errors`) = 'ARRAY'),
    `redrives` INT NOT NULL DEFAULT 0 CHECK (`redrives` BETWEEN 0 AND 2000000000),
    `created_at` DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    `settled_at` DATETIME(6),

    -- These three columns take the place of partial indexes. YEAR() guards against the zero dates that MySQL passes to them before it
    -- has filled in the defaults.
    `phase` ENUM ('pending', 'leased', 'processing', 'delivered', 'dead')
        GENERATED ALWAYS AS (IF(`unsettled` > 0 AND `state` IN ('pending', 'processing'), 'leased', `state`)) STORED,
    `phase_at` DATETIME(6) GENERATED ALWAYS AS (
        CASE
            WHEN `unsettled` > 0 AND `state` IN ('pending', 'processing') THEN `leased_until`
            WHEN `state` = 'pending' THEN IF(YEAR(`available_at`), `available_at`, NULL)
            ELSE COALESCE(`settled_at`, IF(YEAR(`created_at`), `created_at`, NULL))
        END) STORED,
    `died_at` DATETIME(6)
        GENERATED ALWAYS AS (
            IF(`state` = 'dead', COALESCE(`settled_at`, IF(YEAR(`created_at`), `created_at`, NULL)), NULL)) STORED,

    `subscriber` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT '',
    `lane` SMALLINT NOT NULL DEFAULT 0,
    `blocked_key` BIGINT NOT NULL DEFAULT 0,
    `sealed` BOOLEAN NOT NULL DEFAULT FALSE,
    `share` SMALLINT NOT NULL DEFAULT 0,
    -- UUID_SHORT() grows with every call. The mask removes the server's id from its highest byte.
    `seq` BIGINT NOT NULL DEFAULT (UUID_SHORT() & 72057594037927935),
    `fencing_token` BINARY(16),
    `claimed_by` BINARY(16),
    `retry_at` DATETIME(6),
    `message_id` BINARY(16),
    `copies` INT,
    `subscribers_as_of` DATETIME(6),
    `expires_from` DATETIME(6),
    `expires_after_ms` BIGINT,
    `on_expiry` VARCHAR(16) CHARACTER SET ascii COLLATE ascii_bin,
    `late_replacements` INT,
    `dedup_window_ms` BIGINT,
    `remembered_until` DATETIME(6),
    `erased_at` DATETIME(6),
    `source` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin,
    `source_id` VARCHAR(512),
    `reconvert` BOOLEAN,
    `follows` BINARY(16),
    -- Room for the lease. A claim sets it to NULL, so that the row does not outgrow its page.
    `reserved` BINARY(40) DEFAULT '',

    -- A row that a relay could not read would stop its whole route, so the table rejects it.
    CHECK (`state` IN ('pending', 'processing', 'delivered', 'dead')),
    CHECK (`available_at` BETWEEN '1970-01-01' AND '9999-12-31'),
    CHECK (`created_at` BETWEEN '1970-01-01' AND '9999-12-31'),
    CHECK (`leased_until` BETWEEN '1970-01-01' AND '9999-12-31'),
    CHECK (`settled_at` BETWEEN '1970-01-01' AND '9999-12-31'),
    CHECK (`unsettled` = 0 OR `leased_until` IS NOT NULL),

    UNIQUE KEY `dedup` (`topic`, `dedup_key`, `subscriber` DESC),
    KEY `died` (`died_at`, `id`),
    KEY `route` (`topic`, `subscriber`, `lane`, `blocked_key`, `version`, `sealed`, `share`, `phase`, `phase_at`, `seq`, `id`),
    KEY `copies` (`message_id`),
    KEY `remembered` (`remembered_until`)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC DEFAULT CHARACTER SET utf8mb4
    /*!80017 COLLATE utf8mb4_0900_bin */ /*M! COLLATE utf8mb4_nopad_bin */;

-- The running relays, and what they serve.
CREATE TABLE IF NOT EXISTS `outbox_relays` (
    `id` BINARY(16) NOT NULL PRIMARY KEY,
    `routes` LONGTEXT NOT NULL CHECK (JSON_VALID(`routes`)),
    `started_at` DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    `seen_at` DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    `name` LONGTEXT,
    `unavailable` LONGTEXT,
    `knows` INT,
    `service_file` LONGTEXT,
    `host` TEXT,
    `build` TEXT,
    `endpoints` LONGTEXT,
    `activity` LONGTEXT
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4;

-- Dead letters that an operator has discarded, without their payloads and headers.
CREATE TABLE IF NOT EXISTS `outbox_discarded` (
    `id` BINARY(16) NOT NULL PRIMARY KEY,
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    `version` INT NOT NULL,
    `key` VARCHAR(1024),
    `attempts` INT NOT NULL,
    `redrives` INT NOT NULL,
    `errors` LONGTEXT NOT NULL,
    `reason` LONGTEXT NOT NULL,
    `created_at` DATETIME(6) NOT NULL,
    `died_at` DATETIME(6) NOT NULL,
    `discarded_at` DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    `subscriber` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    `message_id` BINARY(16),
    KEY `discarded_at` (`discarded_at`, `id`),
    KEY `copies` (`message_id`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4;

-- Operators' changes. A long change has one part for each of its transactions.
CREATE TABLE IF NOT EXISTS `outbox_journal` (
    `id` BINARY(16) NOT NULL,
    `part` INT NOT NULL DEFAULT 0,
    `at` DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    `operator` LONGTEXT,
    `role` LONGTEXT,
    `action` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin,
    `message` BINARY(16),
    `key` VARCHAR(1024),
    `filter` LONGTEXT,
    `count` BIGINT NOT NULL,
    `reason` LONGTEXT,
    `replaced` LONGTEXT,
    `subscriber` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT '',
    `request` BIGINT,
    PRIMARY KEY (`id`, `part`),
    KEY `message` (`message`, `id`),
    KEY `at` (`at`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4
    /*!80017 COLLATE utf8mb4_0900_bin */ /*M! COLLATE utf8mb4_nopad_bin */;

-- The subscribers of each topic.
CREATE TABLE IF NOT EXISTS `outbox_subscribers` (
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    `subscriber` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    `since` DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    PRIMARY KEY (`topic`, `subscriber`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4;

-- Operators' pauses.
CREATE TABLE IF NOT EXISTS `outbox_pauses` (
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    `subscriber` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT '',
    `reason` LONGTEXT,
    `paused_at` DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    PRIMARY KEY (`topic`, `subscriber`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4;

-- Handlers that reported a dependency as unavailable. No relay calls them before the outage ends.
CREATE TABLE IF NOT EXISTS `outbox_outages` (
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    `subscriber` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT '',
    `handler` LONGTEXT,
    `reason` LONGTEXT NOT NULL,
    `since` DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    `until` DATETIME(6) NOT NULL,
    PRIMARY KEY (`topic`, `subscriber`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4;

-- Facts about the whole outbox, such as its environment.
CREATE TABLE IF NOT EXISTS `outbox_settings` (
    `name` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
    `value` LONGTEXT NOT NULL
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4
    /*!80017 COLLATE utf8mb4_0900_bin */ /*M! COLLATE utf8mb4_nopad_bin */;

-- How relays serve each topic, and which services read it. A pattern such as `orders.*` has a row too.
CREATE TABLE IF NOT EXISTS `outbox_topics` (
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
    `ordered` BOOLEAN NOT NULL DEFAULT FALSE,
    `has_unnamed_handler` BOOLEAN NOT NULL DEFAULT FALSE,
    `order_group` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin,
    `received` BOOLEAN NOT NULL DEFAULT FALSE,
    `services` LONGTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin
) ENGINE = InnoDB;

-- The lanes of ordered topics. One relay at a time holds a lane, and delivers its messages.
CREATE TABLE IF NOT EXISTS `outbox_lanes` (
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    `subscriber` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT '',
    `lane` SMALLINT NOT NULL,
    `holder` BINARY(16) NOT NULL,
    `held_until` DATETIME(6) NOT NULL,
    PRIMARY KEY (`topic`, `subscriber`, `lane`)
) ENGINE = InnoDB;

-- The progress of recurring messages.
CREATE TABLE IF NOT EXISTS `outbox_schedules` (
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    `pattern_hash` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    `last_tick` DATETIME(6),
    `enabled_at` DATETIME(6),
    PRIMARY KEY (`topic`, `pattern_hash`)
) ENGINE = InnoDB;

-- Work that one relay at a time does, such as the purge.
CREATE TABLE IF NOT EXISTS `outbox_locks` (
    `name` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
    `holder` BINARY(16) NOT NULL,
    `held_until` DATETIME(6) NOT NULL
) ENGINE = InnoDB;

-- The reader and the progress of each source.
CREATE TABLE IF NOT EXISTS `outbox_sources` (
    `name` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL PRIMARY KEY,
    `holder` BINARY(16),
    `held_until` DATETIME(6),
    `position` LONGTEXT,
    `records` BIGINT NOT NULL DEFAULT 0,
    `unrouted` BIGINT NOT NULL DEFAULT 0,
    `routing` BIGINT,
    `routing_since` BIGINT NOT NULL DEFAULT 0,
    `gaps` BIGINT NOT NULL DEFAULT 0,
    `lost` BIGINT NOT NULL DEFAULT 0,
    `last_gap` TEXT,
    `last_gap_at` DATETIME(6),
    `caught_up_at` DATETIME(6)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4;

-- The ids by which sources detect duplicates.
CREATE TABLE IF NOT EXISTS `outbox_received` (
    `source` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    `source_id` VARBINARY(512) NOT NULL,
    `received_at` DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    `topic_hash` BIGINT,
    `channel_hash` BIGINT,
    `digest` TEXT CHARACTER SET utf8mb4,
    `key_hash` BIGINT,
    `written_at_ms` BIGINT,
    `reuses` BIGINT,
    PRIMARY KEY (`source_id`, `source`),
    KEY `received` (`source`, `received_at`),
    KEY `digest_keys` (`key_hash`)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

-- One row for each minute and queue that had traffic or a backlog.
CREATE TABLE IF NOT EXISTS `outbox_traffic` (
    `minute` DATETIME(6) NOT NULL,
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    `subscriber` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT '',
    `delivered` BIGINT NOT NULL DEFAULT 0,
    `failed` BIGINT NOT NULL DEFAULT 0,
    `delay_ms` BIGINT NOT NULL DEFAULT 0,
    `backlog` BIGINT NOT NULL DEFAULT 0,
    `backlog_capped` BOOLEAN NOT NULL DEFAULT FALSE,
    `counted_at` DATETIME(6),
    PRIMARY KEY (`minute`, `topic`, `subscriber`)
) ENGINE = InnoDB;

-- What each message is waiting for, with times in UTC. The view is for people: relays don't use it, and its wording may change.
CREATE OR REPLACE SQL SECURITY INVOKER VIEW `outbox_status` AS
SELECT o.`id`, o.`topic`, o.`subscriber`, o.`key`, o.`version`, o.`state`,
    CASE
        WHEN o.`remembered_until` IS NOT NULL THEN 'delivered, and remembered until its dedup window ends'
        WHEN o.`state` = 'delivered' THEN 'delivered, and kept until it is purged'
        WHEN o.`state` = 'dead' AND o.`blocked_key` <> 0 THEN 'dead letter that blocks its key: waiting for an operator'
        WHEN o.`state` = 'dead' THEN 'dead letter: waiting for an operator'
        WHEN o.`state` = 'processing' AND o.`leased_until` > UTC_TIMESTAMP(6) THEN 'in flight: waiting for its handler'
        WHEN EXISTS (SELECT 1 FROM `outbox_pauses` AS p WHERE p.`topic` IN (o.`topic`, '*') AND p.`subscriber` IN ('', o.`subscriber`))
            THEN 'paused: waiting for an operator to resume it'
        WHEN o.`state` = 'processing' THEN 'lease expired: waiting for a relay to take it over'
        WHEN o.`retry_at` > UTC_TIMESTAMP(6) THEN 'failed, and blocks its key: waiting for its next attempt'
        WHEN o.`blocked_key` <> 0 AND o.`retry_at` IS NULL THEN 'blocked: waiting for the earlier messages of its key'
        WHEN o.`available_at` > UTC_TIMESTAMP(6) AND o.`attempts` > 0 THEN 'failed: waiting for its next attempt'
        WHEN o.`available_at` > UTC_TIMESTAMP(6) THEN 'scheduled: waiting for its due time'
        WHEN o.`subscriber` = '' AND EXISTS (SELECT 1 FROM `outbox_subscribers` AS s WHERE s.`topic` = o.`topic`)
            THEN 'due: waiting to be copied for its subscribers'
        WHEN EXISTS (SELECT 1 FROM `outbox_outages` AS u
            WHERE u.`topic` = o.`topic` AND u.`subscriber` = REPLACE(o.`subscriber`, '(unnamed)', '') AND u.`until` > UTC_TIMESTAMP(6))
            THEN 'handler unavailable: waiting for the outage to end'
        WHEN o.`lane` <> 0 THEN 'due: waiting for its turn in its lane'
        ELSE 'due: waiting for a relay'
    END AS `status`,
    IFNULL(o.`message_id`, o.`id`) AS `message_id`, o.`attempts`, o.`created_at`,
    IFNULL(o.`retry_at`, o.`available_at`) AS `due_at`, o.`settled_at`
FROM `outbox` AS o;

-- This comes last, so that no relay starts before the tables are complete.
INSERT IGNORE INTO `outbox_history` (`version`, `min_reader`)
VALUES (1, 1), (2, 1), (3, 1), (4, 1), (5, 1), (6, 1), (7, 1), (8, 8), (9, 8), (10, 8), (11, 8), (12, 8), (13, 8), (14, 8);
