-- Ends the transition. No publisher of an older release may run any more: its rows would stay encoded, and most of its statements fail
-- without the column token.

-- A script cannot raise an error, but sql_mode rejects this text, and the server's error quotes it. A new database runs this script
-- before its history has migration 9, but it has no transition.
SET @outbox_refusal = IF(EXISTS (SELECT 1 FROM `outbox_settings` WHERE `name` = 'transition')
        AND NOT EXISTS (SELECT 1 FROM `outbox_history` WHERE `version` = 9),
    'the transition cannot end before migration 9 has decoded the stored rows', NULL);
SET SESSION sql_mode = IFNULL(CONVERT(@outbox_refusal USING utf8mb4), @@SESSION.sql_mode);

-- This trigger names the column, so it is dropped first. Dropping a trigger that does not exist needs no privilege.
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
