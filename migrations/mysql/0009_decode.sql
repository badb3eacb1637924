-- Decodes the stored rows, and adds a view that shows what each message is waiting for.

-- At READ COMMITTED, the statements lock only the rows that they change, and publishers continue.
COMMIT;
SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
START TRANSACTION;

-- The transition's trigger decodes every row that is updated, so this statement only selects the rows. A new database has no trigger,
-- and no rows. The library first runs the statement for one range of ids at a time, which leaves nothing to do here.
UPDATE `outbox` SET `topic` = `topic`
WHERE (INSTR(`topic`, '@') > 0 OR INSTR(`topic`, '/') > 0 OR `version` >= 2140010000 OR `state` = 'processing'
    OR INSTR(`headers`, '"outbox-') > 0);

UPDATE `outbox_discarded`
SET `subscriber` = IFNULL(NULLIF(SUBSTRING_INDEX(`topic`, '@', -1), ''), '(unnamed)'), `topic` = SUBSTRING_INDEX(`topic`, '@', 1)
WHERE `topic` REGEXP '^[a-z0-9._-]+@[a-z0-9._-]*$';

UPDATE `outbox_discarded` SET `version` = `version` % 10000
WHERE `version` BETWEEN 2140010000 AND 2141169999 AND `version` % 1000000 < 170000 AND `version` % 10000 > 0;

UPDATE `outbox_journal`
SET `subscriber` = IFNULL(NULLIF(SUBSTRING_INDEX(`topic`, '@', -1), ''), '(unnamed)'), `topic` = SUBSTRING_INDEX(`topic`, '@', 1)
WHERE `topic` REGEXP '^[a-z0-9._-]+@[a-z0-9._-]*$';

COMMIT;

-- What each message is waiting for, with times in UTC. The view is for people: relays don't use it, and its wording may change.
CREATE OR REPLACE SQL SECURITY INVOKER VIEW `outbox_status` AS
SELECT o.`id`, o.`topic`, o.`subscriber`, o.`key`, o.`version`, o.`state`,
    CASE
        WHEN o.`remembered_until` IS NOT NULL THEN 'delivered, and remembered until its dedup window ends'
        WHEN o.`state` = 'delivered' THEN 'delivered, and kept until it is purged'
        WHEN o.`state` = 'dead' AND o.`blocked_key` <> 0 THEN 'dead letter that blocks its key: waiting for an operator'
        WHEN o.`state` = 'dead' THEN 'dead letter: waiting for an operator'
        WHEN o.`state` = 'processing' AND o.`leased_until` > UTC_TIMESTAMP(6) THEN 'in flight: waiting for its handler'
        WHEN EXISTS (SELECT 1 FROM `outbox_pauses` AS p WHERE p.`topic` IN (o.`topic`, '*') AND p.`subscriber` IN ('', o.`subscriber`))
            THEN 'paused: waiting for an operator to resume it'
        WHEN o.`state` = 'processing' THEN 'lease expired: waiting for a relay to take it over'
        WHEN o.`retry_at` > UTC_TIMESTAMP(6) THEN 'failed, and blocks its key: waiting for its next attempt'
        WHEN o.`blocked_key` <> 0 AND o.`retry_at` IS NULL THEN 'blocked: waiting for the earlier messages of its key'
        WHEN o.`available_at` > UTC_TIMESTAMP(6) AND o.`attempts` > 0 THEN 'failed: waiting for its next attempt'
        WHEN o.`available_at` > UTC_TIMESTAMP(6) THEN 'scheduled: waiting for its due time'
        WHEN o.`subscriber` = '' AND EXISTS (SELECT 1 FROM `outbox_subscribers` AS s WHERE s.`topic` = o.`topic`)
            THEN 'due: waiting to be copied for its subscribers'
        WHEN EXISTS (SELECT 1 FROM `outbox_outages` AS u
            WHERE u.`topic` = o.`topic` AND u.`subscriber` = REPLACE(o.`subscriber`, '(unnamed)', '') AND u.`until` > UTC_TIMESTAMP(6))
            THEN 'handler unavailable: waiting for the outage to end'
        WHEN o.`lane` <> 0 THEN 'due: waiting for its turn in its lane'
        ELSE 'due: waiting for a relay'
    END AS `status`,
    IFNULL(o.`message_id`, o.`id`) AS `message_id`, o.`attempts`, o.`created_at`,
    IFNULL(o.`retry_at`, o.`available_at`) AS `due_at`, o.`settled_at`
FROM `outbox` AS o;
