-- Adds what `replace` needs in order to wait for the earlier call, the request that has caused a journal entry, the services of each
-- topic, and room for a message's lease. No table is copied, and every statement can be run again.

SET @outbox_step = IF(NOT EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = DATABASE() AND table_name = 'outbox_journal' AND column_name = 'request'),
    'ALTER TABLE `outbox_journal` ADD COLUMN `request` BIGINT',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;

SET @outbox_step = IF(NOT EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = DATABASE() AND table_name = 'outbox_topics' AND column_name = 'services'),
    'ALTER TABLE `outbox_topics` ADD COLUMN `services` LONGTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;

SET @outbox_step = IF(NOT EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = DATABASE() AND table_name = 'outbox' AND column_name = 'follows'),
    'ALTER TABLE `outbox` ADD COLUMN `follows` BINARY(16), ADD COLUMN `reserved` BINARY(40) DEFAULT ''''',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;
