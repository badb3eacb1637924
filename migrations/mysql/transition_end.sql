-- Drops the trigger that has decoded the stored rows. Tables that version 0.1 has upgraded can have further objects, for the programs
-- of table formats 2 and 6. Those are dropped too.

-- This trigger names the column, so it is dropped first.
DROP TRIGGER IF EXISTS `outbox_decode_set`;

SET @outbox_step = IF(EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = DATABASE() AND table_name = 'outbox' AND column_name = 'token'),
    'ALTER TABLE `outbox` DROP COLUMN `token`',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;

DROP TRIGGER IF EXISTS `outbox_decode_new`;

DELETE FROM `outbox_settings` WHERE `name` = 'transition';

COMMIT;
