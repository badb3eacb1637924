-- What operators did, each change in its own transaction. Who changes anything needs INSERT here, and no more.
CREATE TABLE IF NOT EXISTS `outbox_journal` (
    -- One change; a long one has a part for each of its transactions.
    `id` BINARY(16) NOT NULL,
    `part` INT NOT NULL DEFAULT 0,
    `at` DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    -- The name that the person gave, and the database's account.
    `operator` LONGTEXT,
    `role` LONGTEXT,
    -- redrive, correct, discard, pause, resume, purge, ...
    `action` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin,
    `message` BINARY(16),
    -- The key of the message, or of the messages that were chosen.
    `key` VARCHAR(1024),
    -- What else they were chosen by, as JSON.
    `filter` LONGTEXT,
    `count` BIGINT NOT NULL,
    `reason` LONGTEXT,
    -- The payload that another one has replaced.
    `replaced` LONGTEXT,
    PRIMARY KEY (`id`, `part`),
    -- The story of a message.
    KEY `message` (`message`, `id`),
    -- For the purge.
    KEY `at` (`at`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4
    /*!80017 COLLATE utf8mb4_0900_bin */ /*M! COLLATE utf8mb4_nopad_bin */;
