-- Who has the messages of a topic, where several have them, each for itself. Who has no subscribers needs no rights here.
--
-- Relays that know less than version 5 would give such a message to one handler, and delete it. So the topic is paused for
-- them, and the database keeps that pause for as long as there is a subscriber. The command outbox unsubscribe ends it.
CREATE TABLE IF NOT EXISTS `outbox_subscribers` (
    `topic` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    -- Empty for the handler without a name.
    `name` VARCHAR(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
    `since` DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    PRIMARY KEY (`topic`, `name`),
    CONSTRAINT `unsubscribe_outbox` FOREIGN KEY (`topic`) REFERENCES `outbox_paused` (`topic`)
) ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4;
