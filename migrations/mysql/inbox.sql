-- What the consumers of an inbox have handled. Made by `migrate_inbox` alone, for who has one; as its own file, outside of the
-- versions of the other tables.
CREATE TABLE IF NOT EXISTS `outbox_inbox` (
    `consumer` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    -- The message's id, or the request's key. UTF-8.
    `message` VARBINARY(1024) NOT NULL,
    -- Drawn by each one who writes a row: it tells whose it is.
    `token` BINARY(16) NOT NULL,
    -- Of the request that came with the key.
    `fingerprint` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin,
    -- What the consumer has answered, as JSON.
    `result` LONGTEXT CHARACTER SET utf8mb4,
    -- How far a key has come, in the order of its messages.
    `position` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin,
    `handled_at` DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    PRIMARY KEY (`consumer`, `message`),
    -- For the purge.
    INDEX `handled` (`handled_at`)
) ENGINE = InnoDB;
