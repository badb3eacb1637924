-- Decodes the stored rows, and adds a view that shows what each message is waiting for.

-- The transition's trigger decodes a row whenever its headers are set. A new database has no trigger, and no rows.
-- `outbox::migrate` first runs this UPDATE in chunks, so that little is left for it here.
UPDATE "main"."outbox" SET "headers" = "headers"
WHERE ("topic" GLOB '*[@/]*' OR "version" BETWEEN 2140010000 AND 2141169999 OR instr("headers", 'outbox-') > 0);

-- A copy from format 6 is ordered by its own rowid, and a new copy by the rowid of its original, which may be lower. Messages that
-- still wait for their fan-out get a higher number, so that their copies follow the older copies of the same millisecond.
UPDATE "main"."outbox" SET "seq" = rowid + 2147483648
WHERE "subscriber" = '' AND "state" = 'pending' AND "attempts" = 0 AND "redrives" = 0 AND "seq" IS NULL
    AND "topic" IN (SELECT "topic" FROM "main"."outbox_lanes" INTERSECT SELECT "topic" FROM "main"."outbox_subscribers");

UPDATE "main"."outbox_discarded" SET "subscriber" = '' WHERE "subscriber" IS NULL;

UPDATE "main"."outbox_discarded"
SET "topic" = substr("topic", 1, instr("topic", '@') - 1),
    "subscriber" = ifnull(nullif(substr("topic", instr("topic", '@') + 1), ''), '(unnamed)')
WHERE "topic" GLOB '?*@*' AND "topic" NOT GLOB '*@*@*' AND "topic" NOT GLOB '*[^a-z0-9._@-]*';

UPDATE "main"."outbox_discarded" SET "version" = "version" % 10000
WHERE "version" BETWEEN 2140010000 AND 2141169999 AND "version" / 10000 % 100 <= 16 AND "version" % 10000 > 0;

UPDATE "main"."outbox_journal"
SET "topic" = substr("topic", 1, instr("topic", '@') - 1),
    "subscriber" = ifnull(nullif(substr("topic", instr("topic", '@') + 1), ''), '(unnamed)')
WHERE "topic" GLOB '?*@*' AND "topic" NOT GLOB '*@*@*' AND "topic" NOT GLOB '*[^a-z0-9._@-]*';

-- What each message is waiting for, with times in UTC. The view is for people: relays don't use it, and its wording may change.
CREATE VIEW "main"."outbox_status" AS
SELECT o.id, o.topic, o.subscriber, o.key, o.version, o.state,
    CASE
        WHEN o.remembered_until IS NOT NULL THEN 'delivered, and remembered until its dedup window ends'
        WHEN o.state = 'delivered' THEN 'delivered, and kept until it is purged'
        WHEN o.state = 'dead' AND o.blocked_key <> 0 THEN 'dead letter that blocks its key: waiting for an operator'
        WHEN o.state = 'dead' THEN 'dead letter: waiting for an operator'
        WHEN o.state = 'processing' AND o.leased_until > clock.now THEN 'in flight: waiting for its handler'
        WHEN EXISTS (SELECT 1 FROM "outbox_pauses" AS p WHERE p.topic IN (o.topic, '*') AND p.subscriber IN ('', o.subscriber))
            THEN 'paused: waiting for an operator to resume it'
        WHEN o.state = 'processing' THEN 'lease expired: waiting for a relay to take it over'
        WHEN o.retry_at > clock.now THEN 'failed, and blocks its key: waiting for its next attempt'
        WHEN o.blocked_key <> 0 AND o.retry_at IS NULL THEN 'blocked: waiting for the earlier messages of its key'
        WHEN o.available_at > clock.now AND o.attempts > 0 THEN 'failed: waiting for its next attempt'
        WHEN o.available_at > clock.now THEN 'scheduled: waiting for its due time'
        WHEN o.subscriber = '' AND EXISTS (SELECT 1 FROM "outbox_subscribers" AS s WHERE s.topic = o.topic)
            THEN 'due: waiting to be copied for its subscribers'
        WHEN EXISTS (SELECT 1 FROM "outbox_outages" AS u
            WHERE u.topic = o.topic AND u.subscriber = replace(o.subscriber, '(unnamed)', '') AND u.until > clock.now)
            THEN 'handler unavailable: waiting for the outage to end'
        WHEN o.lane <> 0 THEN 'due: waiting for its turn in its lane'
        ELSE 'due: waiting for a relay'
    END AS status,
    ifnull(o.message_id, o.id) AS message_id, o.attempts,
    strftime('%Y-%m-%d %H:%M:%f', o.created_at / 1000.0, 'unixepoch') AS created_at,
    strftime('%Y-%m-%d %H:%M:%f', ifnull(o.retry_at, o.available_at) / 1000.0, 'unixepoch') AS due_at,
    strftime('%Y-%m-%d %H:%M:%f', o.settled_at / 1000.0, 'unixepoch') AS settled_at
FROM "outbox" AS o, (SELECT CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) AS now) AS clock;
