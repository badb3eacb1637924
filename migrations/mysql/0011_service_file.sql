-- Adds the column in which a relay registers its service file. The message table is not changed.

SET @outbox_step = IF(NOT EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = DATABASE() AND table_name = 'outbox_relays' AND column_name = 'service_file'),
    'ALTER TABLE `outbox_relays` ADD COLUMN `service_file` LONGTEXT',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;
