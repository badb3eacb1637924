-- Switches to the new columns and tables, and stops the relays and commands of older releases.
--
-- Their statements fail from here on: claims and settles name the column "token", fan-outs the column "name" of the subscribers,
-- and probes and the purge lock the tables "outbox_paused" and "outbox_duties". The purge of format 6 names indexes that are dropped.
-- The DELETE of a format 2 purge names nothing that can go, so a relay that took the purge lock before this migration can
-- still delete one chunk of rows that are past its retention.
--
-- `outbox::migrate` first builds each index in a transaction of its own, so that publishers can continue in between.

-- The fencing token: drawn at random by each claim, and cleared by each settle.
ALTER TABLE "main"."outbox" RENAME COLUMN "token" TO "fencing_token";

DROP INDEX "main"."outbox_claim";
DROP INDEX "main"."outbox_lease";
DROP INDEX "main"."outbox_dead";
DROP INDEX "main"."outbox_dead_route";
DROP INDEX "main"."outbox_delivered";
DROP INDEX "main"."outbox_dedup";

-- Rows that can be claimed, in claim order for each route.
CREATE INDEX IF NOT EXISTS "main"."outbox_waiting"
    ON "outbox" ("topic", "subscriber", "lane", "blocked_key", "version", "sealed", "share", "available_at", "id")
    WHERE "state" = 'pending' AND "unsettled" = 0;

-- Rows that were claimed and not settled, where relays look for expired leases.
CREATE INDEX IF NOT EXISTS "main"."outbox_leases"
    ON "outbox" ("topic", "subscriber", "lane", "blocked_key", "version", "sealed", "share", "leased_until")
    WHERE "unsettled" > 0;

-- Dead letters by time, and by route. A row that was settled by hand may lack "settled_at".
CREATE INDEX IF NOT EXISTS "main"."outbox_died" ON "outbox" ((ifnull("settled_at", "created_at")), "id")
    WHERE "state" = 'dead';

CREATE INDEX IF NOT EXISTS "main"."outbox_dead_routes"
    ON "outbox" ("topic", "subscriber", "lane", "blocked_key", "version", "sealed", "share",
        (ifnull("settled_at", "created_at")), "id")
    WHERE "state" = 'dead';

-- Delivered rows that are kept until they are purged.
CREATE INDEX IF NOT EXISTS "main"."outbox_kept"
    ON "outbox" ("topic", "subscriber", "lane", "blocked_key", "version", "sealed", "share",
        (ifnull("settled_at", "created_at")), "id")
    WHERE "state" = 'delivered';

CREATE UNIQUE INDEX IF NOT EXISTS "main"."outbox_dedup_keys" ON "outbox" ("topic", "dedup_key", "subscriber")
    WHERE "dedup_key" IS NOT NULL;

-- The subscribers' copies of a message.
CREATE INDEX IF NOT EXISTS "main"."outbox_copies" ON "outbox" ("message_id")
    WHERE "message_id" IS NOT NULL;

-- Delivered messages that are only remembered, by the end of their dedup window.
CREATE INDEX IF NOT EXISTS "main"."outbox_remembered" ON "outbox" ("remembered_until")
    WHERE "remembered_until" IS NOT NULL;

DROP TRIGGER "main"."outbox_subscribed";
ALTER TABLE "main"."outbox_subscribers" RENAME COLUMN "name" TO "subscriber";
UPDATE "main"."outbox_subscribers" SET "subscriber" = '(unnamed)' WHERE "subscriber" = '';

INSERT INTO "main"."outbox_topics" ("topic", "has_unnamed_handler")
SELECT "topic", max("subscriber" = '(unnamed)') FROM "main"."outbox_subscribers" GROUP BY "topic";

-- Splits the names in the two old control tables. 'orders.placed@mailer/07' has the topic 'orders.placed', the subscriber 'mailer'
-- and the suffix '07'.
CREATE TEMP TABLE "outbox_names" AS
SELECT name, suffix, substr(queue, 1, instr(queue || '@', '@') - 1) AS topic,
    CASE instr(queue, '@') WHEN 0 THEN '' WHEN length(queue) THEN '(unnamed)'
        ELSE substr(queue, instr(queue, '@') + 1) END AS subscriber
FROM (
    SELECT name, substr(name, 1, instr(name || '/', '/') - 1) AS queue, substr(name, instr(name || '/', '/') + 1) AS suffix
    FROM (SELECT "topic" AS name FROM "main"."outbox_paused" UNION SELECT "name" FROM "main"."outbox_duties"));

-- The two reasons mark pauses that existed only for older relays.
INSERT INTO "main"."outbox_pauses" ("topic", "subscriber", "reason", "paused_at")
SELECT split.topic, split.subscriber, paused."reason", paused."paused_at"
FROM "main"."outbox_paused" AS paused JOIN temp."outbox_names" AS split ON split.name = paused."topic"
WHERE instr(paused."topic", '/') = 0
    AND ifnull(paused."reason", '') NOT IN ('delivered to subscribers', 'all topics are paused until `outbox resume --all`');

INSERT INTO "main"."outbox_outages" ("topic", "subscriber", "handler", "reason", "since", "until")
SELECT split.topic, split.subscriber, json_extract(paused."reason", '$.handler'), ifnull(json_extract(paused."reason", '$.why'), ''),
    ifnull(CAST(json_extract(paused."reason", '$.since') AS INTEGER) * 1000, paused."paused_at"), paused."paused_at"
FROM "main"."outbox_paused" AS paused JOIN temp."outbox_names" AS split ON split.name = paused."topic"
WHERE split.suffix = 'until' AND json_valid(paused."reason");

INSERT INTO "main"."outbox_settings" ("name", "value")
SELECT 'environment', "reason" FROM "main"."outbox_paused" WHERE "topic" = '/environment' AND "reason" IS NOT NULL;

INSERT INTO "main"."outbox_lanes" ("topic", "subscriber", "lane", "holder", "held_until")
SELECT split.topic, split.subscriber, CAST(split.suffix AS INTEGER) + 1, duty."holder", duty."held_until"
FROM "main"."outbox_duties" AS duty JOIN temp."outbox_names" AS split ON split.name = duty."name"
WHERE split.suffix GLOB '0[0-9]' OR split.suffix GLOB '1[0-5]';

-- The names have the forms '/schedule/HASH/TOPIC' and '/enabled/HASH/TOPIC'.
INSERT INTO "main"."outbox_schedules" ("topic", "pattern_hash", "last_tick", "enabled_at")
SELECT substr(rest, instr(rest, '/') + 1), substr(rest, 1, instr(rest, '/') - 1), last_tick,
    (SELECT "held_until" FROM "main"."outbox_duties" WHERE "name" = '/enabled/' || rest)
FROM (SELECT substr("name", 11) AS rest, "held_until" AS last_tick FROM "main"."outbox_duties" WHERE "name" GLOB '/schedule/*/*');

INSERT INTO "main"."outbox_locks" ("name", "holder", "held_until")
SELECT "name", "holder", "held_until" FROM "main"."outbox_duties" WHERE instr("name", '/') = 0;

DROP TABLE temp."outbox_names";
DROP TABLE "main"."outbox_paused";
DROP TABLE "main"."outbox_duties";

-- SQLite cannot add NOT NULL to a column. The discard of an older command writes no subscriber, so it fails here.
CREATE TRIGGER "main"."outbox_discarded_for" BEFORE INSERT ON "outbox_discarded"
WHEN new."subscriber" IS NULL
BEGIN
    SELECT RAISE(ABORT, 'a discarded message needs a subscriber, which may be empty; upgrade the program that discards it');
END;
