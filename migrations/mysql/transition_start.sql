-- Starts the transition, in which triggers decode the rows that publishers of older releases write. A new database skips this file.
--
-- The first part runs before migration 8. It tries what the rest of the upgrade needs, so that a missing privilege stops the upgrade
-- while the older relays still work. The account needs TRIGGER, CREATE VIEW, DROP, SELECT, INSERT, UPDATE and DELETE. If the server
-- writes a binary log, the account also needs SUPER, or the server needs log_bin_trust_function_creators = ON (error 1419).

DROP TRIGGER IF EXISTS `outbox_trial`;
CREATE TRIGGER `outbox_trial` BEFORE DELETE ON `outbox` FOR EACH ROW DO 0;
DROP TRIGGER `outbox_trial`;

CREATE OR REPLACE VIEW `outbox_trial` AS SELECT `id` FROM `outbox`;
DROP VIEW `outbox_trial`;

UPDATE `outbox` SET `topic` = `topic` WHERE FALSE;
REPLACE INTO `outbox_settings` (`name`, `value`) SELECT `name`, `value` FROM `outbox_settings` WHERE FALSE;

-- Migration 8 runs here.

-- The triggers are created after migration 8, because an older relay must never see a decoded row. Migration 9 decodes the rows that
-- are written in between. The triggers run with the privileges of this account, so it must exist until the transition ends.
--
-- Each trigger is one SET, because a client would cut a longer body at its first semicolon. An assignment sees the results of those
-- before it. Apart from replacements and captured messages, the two triggers decode with the same assignments.

-- Older publishers use this column to tell the rows that they wrote from duplicates.
SET @outbox_step = IF(NOT EXISTS (SELECT 1 FROM information_schema.columns
    WHERE table_schema = DATABASE() AND table_name = 'outbox' AND column_name = 'token'),
    'ALTER TABLE `outbox` ADD COLUMN `token` BINARY(16)',
    'DO 0');
PREPARE outbox_step FROM @outbox_step;
EXECUTE outbox_step;

DROP TRIGGER IF EXISTS `outbox_decode_new`;
CREATE TRIGGER `outbox_decode_new` BEFORE INSERT ON `outbox` FOR EACH ROW SET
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
        NEW.`headers`),

    -- A message for change data capture is inserted as delivered. Only relays use lanes and shares.
    NEW.`lane` = IF(NEW.`state` = 'delivered', 0, NEW.`lane`),
    NEW.`share` = IF(NEW.`state` = 'delivered', 0, NEW.`share`);

DROP TRIGGER IF EXISTS `outbox_decode_set`;
CREATE TRIGGER `outbox_decode_set` BEFORE UPDATE ON `outbox` FOR EACH ROW SET
    -- A SET cannot raise an error, but the column rejects these texts, and the server's error quotes them. On Galera, an older relay
    -- claims by id from a list that it may have read before migration 8. The test kit moves all times, including created_at. An older
    -- replace finds a subscriber's copy if no published message has the dedup key, or on MariaDB before 10.8, which ignores the
    -- DESC in the index.
    NEW.`version` = CASE
        WHEN NEW.`state` = 'processing' AND NEW.`token` IS NOT NULL AND NOT (NEW.`token` <=> OLD.`token`)
            THEN 'the tables of the outbox have a newer format than this relay supports'
        WHEN OLD.`lane` > 0 AND NEW.`lane` > 0 AND OLD.`state` IN ('pending', 'dead') AND NEW.`state` = 'pending'
                AND NEW.`available_at` <> OLD.`available_at` AND NEW.`created_at` = OLD.`created_at`
            THEN 'the message is ordered, so its due time cannot be changed'
        WHEN OLD.`subscriber` <> '' AND NOT (NEW.`headers` <=> OLD.`headers`)
                AND JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$'
            THEN 'this program cannot replace a message that belongs to a subscriber, so update its outbox crate'
        ELSE NEW.`version` END,

    -- The relay that holds this token can no longer settle the row. Another relay reclaims it when its lease has expired.
    NEW.`token` = IF(NEW.`state` = 'processing', NULL, NEW.`token`),

    -- An older reschedule or redrive changes the expiry's header, which a decoded row no longer has.
    NEW.`expires_from` = IF(OLD.`state` = 'pending' AND NEW.`state` = 'pending' AND NEW.`available_at` <> OLD.`available_at`
            AND NEW.`created_at` = OLD.`created_at`
            AND NEW.`expires_after_ms` IS NOT NULL AND NEW.`expires_from` <=> OLD.`expires_from`,
        NEW.`available_at`, NEW.`expires_from`),
    NEW.`on_expiry` = IF(OLD.`state` = 'dead' AND NEW.`state` = 'pending' AND NEW.`expires_after_ms` IS NOT NULL,
        'deliver', NEW.`on_expiry`),

    -- An older replace writes a whole new message, so nothing that was decoded from the earlier one may remain.
    NEW.`sealed` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$', FALSE, NEW.`sealed`),
    NEW.`share` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$', 0, NEW.`share`),
    NEW.`expires_from` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$', NULL, NEW.`expires_from`),
    NEW.`expires_after_ms` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$',
        NULL, NEW.`expires_after_ms`),
    NEW.`on_expiry` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$', NULL, NEW.`on_expiry`),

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

    -- An older publisher no longer finds the earlier count in the headers, so it writes 1 for every late replacement. At the limit
    -- the message gives up its dedup key, so that it is not replaced forever.
    NEW.`late_replacements` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$',
        CAST(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"')) AS SIGNED)
            + IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"1"$', IFNULL(OLD.`late_replacements`, 0), 0),
        NEW.`late_replacements`),
    NEW.`dedup_key` = IF(NEW.`late_replacements` > 100 AND JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$',
        NULL, NEW.`dedup_key`),
    NEW.`headers` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$',
        NULLIF(CONVERT(JSON_REMOVE(NEW.`headers`, '$."outbox-replaces"') USING utf8mb4) COLLATE utf8mb4_bin, '{}'),
        NEW.`headers`);

-- Format 6 does not record which topics had an unnamed handler.
REPLACE INTO `outbox_settings` (`name`, `value`)
VALUES ('transition', 'publishers of formats 2 to 6 may be running'), ('unnamed handlers', 'unknown');
