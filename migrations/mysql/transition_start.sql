-- Creates the trigger that decodes the stored rows of table formats 2 and 6. Migration 9 only updates those rows to themselves, so
-- without this trigger they would stay encoded. `transition_end.sql` drops it again.
--
-- The first part runs before migration 8. It tries what the rest of the upgrade needs, so that a missing privilege stops the upgrade
-- while the tables are still usable. The account needs TRIGGER, CREATE VIEW, DROP, SELECT, INSERT, UPDATE and DELETE. If the server
-- writes a binary log, the account also needs SUPER, or the server needs log_bin_trust_function_creators = ON (error 1419).

DROP TRIGGER IF EXISTS `outbox_trial`;
CREATE TRIGGER `outbox_trial` BEFORE DELETE ON `outbox` FOR EACH ROW DO 0;
DROP TRIGGER `outbox_trial`;

CREATE OR REPLACE VIEW `outbox_trial` AS SELECT `id` FROM `outbox`;
DROP VIEW `outbox_trial`;

UPDATE `outbox` SET `topic` = `topic` WHERE FALSE;
REPLACE INTO `outbox_settings` (`name`, `value`) SELECT `name`, `value` FROM `outbox_settings` WHERE FALSE;

-- Migration 8 runs here.

-- The trigger is one SET, because a client would cut a longer body at its first semicolon. An assignment sees the results of those
-- before it.
DROP TRIGGER IF EXISTS `outbox_decode_set`;
CREATE TRIGGER `outbox_decode_set` BEFORE UPDATE ON `outbox` FOR EACH ROW SET
    -- A name with '@' is a subscriber's copy. Without the header, the copy has the id of the published message.
    NEW.`message_id` = IF(INSTR(NEW.`topic`, '@') > 0
            AND NEW.`topic` REGEXP '(?-i)^[a-z0-9._-]+(@[a-z0-9._-]*)?(/(0[0-9]|1[0-5])(k[0-9a-f]{16})?)?$(?![[:space:]])',
        IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-message-id"') REGEXP '^"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"$',
            UNHEX(REPLACE(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-message-id"')), '-', '')), NEW.`id`),
        NEW.`message_id`),
    NEW.`headers` = IF(INSTR(NEW.`topic`, '@') > 0 AND NEW.`message_id` IS NOT NULL
            AND JSON_EXTRACT(NEW.`headers`, '$."outbox-message-id"') REGEXP '^"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"$',
        NULLIF(CONVERT(JSON_REMOVE(NEW.`headers`, '$."outbox-message-id"') USING utf8mb4) COLLATE utf8mb4_bin, '{}'),
        NEW.`headers`),
    NEW.`subscriber` = IF(INSTR(NEW.`topic`, '@') > 0 AND NEW.`message_id` IS NOT NULL,
        IFNULL(NULLIF(SUBSTRING_INDEX(SUBSTRING_INDEX(NEW.`topic`, '/', 1), '@', -1), ''), '(unnamed)'),
        NEW.`subscriber`),

    -- The suffix '/07' is lane 8, and '/07k' with a hash is the queue of a blocked key in that lane.
    NEW.`lane` = IF(INSTR(NEW.`topic`, '/') > 0
            AND NEW.`topic` REGEXP '(?-i)^[a-z0-9._-]+(@[a-z0-9._-]*)?(/(0[0-9]|1[0-5])(k[0-9a-f]{16})?)?$(?![[:space:]])',
        CAST(LEFT(SUBSTRING_INDEX(NEW.`topic`, '/', -1), 2) AS SIGNED) + 1, NEW.`lane`),
    NEW.`blocked_key` = IF(NEW.`lane` > 0 AND NEW.`topic` LIKE '%/__k%',
        CAST(CONV(RIGHT(NEW.`topic`, 16), 16, -10) AS SIGNED), NEW.`blocked_key`),
    NEW.`retry_at` = IF(NEW.`lane` > 0 AND NEW.`topic` LIKE '%/__k%' AND NEW.`state` = 'pending' AND NEW.`unsettled` = 0,
        NEW.`leased_until`, NEW.`retry_at`),
    NEW.`leased_until` = IF(NEW.`lane` > 0 AND NEW.`topic` LIKE '%/__k%' AND NEW.`state` = 'pending' AND NEW.`unsettled` = 0,
        NULL, NEW.`leased_until`),
    NEW.`sealed` = IF(NEW.`lane` > 0 AND INSTR(NEW.`topic`, '/') > 0, LEFT(NEW.`payload`, 17) = '{"outbox-sealed":', NEW.`sealed`),
    NEW.`topic` = IF(NEW.`lane` > 0 OR NEW.`subscriber` <> '',
        SUBSTRING_INDEX(SUBSTRING_INDEX(NEW.`topic`, '/', 1), '@', 1), NEW.`topic`),

    -- A tagged version has the digits 214 S TT VVVV: the seal, the tenant's share, and the version.
    NEW.`sealed` = IF(NEW.`version` BETWEEN 2140010000 AND 2141169999 AND NEW.`version` % 1000000 < 170000
            AND NEW.`version` % 10000 > 0,
        NEW.`version` >= 2141000000, NEW.`sealed`),
    NEW.`share` = IF(NEW.`version` BETWEEN 2140010000 AND 2141169999 AND NEW.`version` % 1000000 < 170000
            AND NEW.`version` % 10000 > 0 AND NEW.`lane` = 0,
        NEW.`version` % 1000000 DIV 10000, NEW.`share`),
    NEW.`version` = IF(NEW.`version` BETWEEN 2140010000 AND 2141169999 AND NEW.`version` % 1000000 < 170000
            AND NEW.`version` % 10000 > 0,
        NEW.`version` % 10000, NEW.`version`),

    -- An expiry has the form '[START+]SECONDS[ delete]' or '[START+]never'. START is a delay, or '@' and a Unix time. A column that is
    -- set overrides its part of the header.
    NEW.`expires_from` = IF(NEW.`expires_from` IS NULL AND JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')
            REGEXP '(?-i)^"(@?[0-9]{1,11}([.][0-9]{1,30})?[+])?([0-9]{1,15}([.][0-9]{1,30})?( delete)?|never)"$',
        GREATEST(NEW.`created_at`,
            IF(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')) LIKE '@%',
                TIMESTAMP'1970-01-01 00:00:00', NEW.`created_at`)
            + INTERVAL IF(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')) LIKE '%+%',
                ROUND(1000000 * CAST(
                    REPLACE(SUBSTRING_INDEX(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')), '+', 1), '@', '')
                    AS DECIMAL(50, 30))),
                0) MICROSECOND),
        NEW.`expires_from`),
    NEW.`expires_after_ms` = IF(NEW.`expires_after_ms` IS NULL AND JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')
            REGEXP '(?-i)^"(@?[0-9]{1,11}([.][0-9]{1,30})?[+])?([0-9]{1,15}([.][0-9]{1,30})?( delete)?|never)"$',
        CEIL(1000 * CAST(
            NULLIF(SUBSTRING_INDEX(SUBSTRING_INDEX(
                JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')), '+', -1), ' ', 1), 'never')
            AS DECIMAL(50, 30))),
        NEW.`expires_after_ms`),
    NEW.`on_expiry` = IF(NEW.`on_expiry` IS NULL AND JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')
            REGEXP '(?-i)^"(@?[0-9]{1,11}([.][0-9]{1,30})?[+])?([0-9]{1,15}([.][0-9]{1,30})?( delete)?|never)"$',
        CASE RIGHT(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')), 5)
            WHEN 'never' THEN 'deliver' WHEN 'elete' THEN 'delete' ELSE 'dead' END,
        NEW.`on_expiry`),
    NEW.`headers` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')
            REGEXP '(?-i)^"(@?[0-9]{1,11}([.][0-9]{1,30})?[+])?([0-9]{1,15}([.][0-9]{1,30})?( delete)?|never)"$',
        NULLIF(CONVERT(JSON_REMOVE(NEW.`headers`, '$."outbox-expires"') USING utf8mb4) COLLATE utf8mb4_bin, '{}'),
        NEW.`headers`),

    NEW.`late_replacements` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$',
        CAST(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"')) AS SIGNED), NEW.`late_replacements`),
    NEW.`headers` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$',
        NULLIF(CONVERT(JSON_REMOVE(NEW.`headers`, '$."outbox-replaces"') USING utf8mb4) COLLATE utf8mb4_bin, '{}'),
        NEW.`headers`);

-- Format 6 does not record which topics had an unnamed handler.
REPLACE INTO `outbox_settings` (`name`, `value`)
VALUES ('transition', 'the stored rows are being decoded'), ('unnamed handlers', 'unknown');
