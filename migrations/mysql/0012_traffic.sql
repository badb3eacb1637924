-- Adds the traffic history, and the columns in which a relay describes itself. The message table is not changed.

-- One row for each minute and queue that had traffic or a backlog. The row with an empty topic records that a relay ran in that minute.
CREATE TABLE IF NOT EXISTS `outbox_traffic` (
    `minute` DATETIME(6) NOT NULL,
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    `subscriber` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT '',
    `delivered` BIGINT NOT NULL DEFAULT 0,
    `failed` BIGINT NOT NULL DEFAULT 0,
    `delay_ms` BIGINT NOT NULL DEFAULT 0,
    -- The messages that were due or in flight at `counted_at`, and whether the count stopped at its limit.
    `backlog` BIGINT NOT NULL DEFAULT 0,
    `backlog_capped` BOOLEAN NOT NULL DEFAULT FALSE,
    `counted_at` DATETIME(6),
    PRIMARY KEY (`minute`, `topic`, `subscriber`)
) ENGINE = InnoDB;

SET @outbox_step = IF(NOT EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = DATABASE() AND table_name = 'outbox_relays' AND column_name = 'activity'),
    'ALTER TABLE `outbox_relays`
        ADD COLUMN `host` TEXT, ADD COLUMN `build` TEXT, ADD COLUMN `endpoints` LONGTEXT, ADD COLUMN `activity` LONGTEXT',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;
