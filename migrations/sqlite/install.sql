-- Creates the tables of the outbox in table format 14. The manual describes every column, on the page about the tables.
-- Run this script in one transaction. Times are milliseconds since 1970, in UTC.
--
-- The tables check their types themselves, because SQLite before 3.37 cannot open a file that has a strict table.

-- The messages. A row that a relay could not read would stop its whole route, so the table rejects it.
--
-- These constraints run for every message, so they avoid function calls. A value that is below every blob, `"key" < x''`, is text, because
-- a TEXT column converts numbers. A value that equals its own bits, `"seq" = "seq" | 0`, is an integer. NULL passes both.
CREATE TABLE "main"."outbox" (
    "id" TEXT PRIMARY KEY NOT NULL
        DEFAULT (lower(printf('%s-%s-4%s-%s%s-%s',
            hex(randomblob(4)), hex(randomblob(2)), substr(hex(randomblob(2)), 2),
            substr('89AB', 1 + (random() & 3), 1), substr(hex(randomblob(2)), 2),
            hex(randomblob(6))))),
    "topic" TEXT NOT NULL,
    "version" INTEGER NOT NULL DEFAULT 1,
    "key" TEXT,
    "payload" TEXT NOT NULL,
    "headers" TEXT,
    "state" TEXT NOT NULL DEFAULT 'pending',
    "attempts" INTEGER NOT NULL DEFAULT 0,
    "unsettled" INTEGER NOT NULL DEFAULT 0,
    "fencing_token" TEXT,
    "available_at" INTEGER NOT NULL DEFAULT (CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)),
    "leased_until" INTEGER,
    "dedup_key" TEXT,
    "errors" TEXT NOT NULL DEFAULT '[]',
    "redrives" INTEGER NOT NULL DEFAULT 0,
    "created_at" INTEGER NOT NULL DEFAULT (CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)),
    "settled_at" INTEGER,
    "subscriber" TEXT NOT NULL DEFAULT '',
    "lane" INTEGER NOT NULL DEFAULT 0,
    "blocked_key" INTEGER NOT NULL DEFAULT 0,
    "sealed" INTEGER NOT NULL DEFAULT 0,
    "share" INTEGER NOT NULL DEFAULT 0,
    "seq" INTEGER,
    "claimed_by" TEXT,
    "retry_at" INTEGER,
    "message_id" TEXT,
    "copies" INTEGER,
    "subscribers_as_of" INTEGER,
    "expires_from" INTEGER,
    "expires_after_ms" INTEGER,
    "on_expiry" TEXT,
    "late_replacements" INTEGER,
    "dedup_window_ms" INTEGER,
    "remembered_until" INTEGER,
    "erased_at" INTEGER,
    "source" TEXT,
    "source_id" TEXT,
    "reconvert" INTEGER,
    "follows" TEXT,
    CONSTRAINT "id must be a UUID in lowercase, with hyphens" CHECK ("id" < x'' AND
        "id" GLOB '[0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f]-[0-9a-f][0-9a-f][0-9a-f][0-9a-f]-[0-9a-f][0-9a-f][0-9a-f][0-9a-f]-[0-9a-f][0-9a-f][0-9a-f][0-9a-f]-[0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f]'),
    CONSTRAINT "message_id must be a UUID in lowercase, with hyphens" CHECK ("message_id" IS NULL OR "message_id" < x'' AND
        "message_id" GLOB '[0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f]-[0-9a-f][0-9a-f][0-9a-f][0-9a-f]-[0-9a-f][0-9a-f][0-9a-f][0-9a-f]-[0-9a-f][0-9a-f][0-9a-f][0-9a-f]-[0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f]'),
    CONSTRAINT "topic, subscriber, key and dedup_key must be text"
        CHECK ("topic" < x'' AND "subscriber" < x'' AND "key" < x'' AND "dedup_key" < x''),
    CONSTRAINT "version must be an integer between 1 and 2147483647"
        CHECK ("version" = "version" | 0 AND "version" BETWEEN 1 AND 2147483647),
    CONSTRAINT "payload must be JSON text" CHECK ("payload" < x'' AND json_valid("payload")),
    CONSTRAINT "headers must be a JSON object" CHECK ("headers" IS NULL OR "headers" < x'' AND json_type("headers") = 'object'),
    CONSTRAINT "errors must be a JSON array" CHECK ("errors" = '[]' OR "errors" < x'' AND json_type("errors") = 'array'),
    CONSTRAINT "state must be pending, processing, delivered or dead"
        CHECK ("state" = 'pending' OR "state" = 'processing' OR "state" = 'delivered' OR "state" = 'dead'),
    CONSTRAINT "attempts, unsettled and redrives must be integers between 0 and 2000000000" CHECK (
        "attempts" = "attempts" | 0 AND "attempts" BETWEEN 0 AND 2000000000
        AND "unsettled" = "unsettled" | 0 AND "unsettled" BETWEEN 0 AND 2000000000
        AND "redrives" = "redrives" | 0 AND "redrives" BETWEEN 0 AND 2000000000),
    CONSTRAINT "leased_until must be set while unsettled is above 0" CHECK ("unsettled" = 0 OR "leased_until" IS NOT NULL),
    CONSTRAINT "fencing_token must be text, and claimed_by a UUID"
        CHECK ("fencing_token" < x'' AND ("claimed_by" IS NULL OR "claimed_by" < x'' AND length("claimed_by") = 36)),
    CONSTRAINT "times must be integers: milliseconds since 1970, before the year 10000" CHECK (
        "available_at" = "available_at" | 0 AND "available_at" BETWEEN 0 AND 253402300799999
        AND "created_at" = "created_at" | 0 AND "created_at" BETWEEN 0 AND 253402300799999
        AND ("leased_until" IS NULL OR "leased_until" = "leased_until" | 0 AND "leased_until" BETWEEN 0 AND 253402300799999)
        AND ("settled_at" IS NULL OR "settled_at" = "settled_at" | 0 AND "settled_at" BETWEEN 0 AND 253402300799999)
        AND ("retry_at" IS NULL OR "retry_at" = "retry_at" | 0 AND "retry_at" BETWEEN 0 AND 253402300799999)
        AND ("expires_from" IS NULL OR "expires_from" = "expires_from" | 0 AND "expires_from" BETWEEN 0 AND 253402300799999)
        AND ("erased_at" IS NULL OR "erased_at" = "erased_at" | 0 AND "erased_at" BETWEEN 0 AND 253402300799999)
        AND "subscribers_as_of" = "subscribers_as_of" | 0 AND "remembered_until" = "remembered_until" | 0),
    CONSTRAINT "lane, blocked_key, share and sealed must describe a route" CHECK (
        "lane" = "lane" | 0 AND "lane" BETWEEN 0 AND 16 AND "share" = "share" | 0 AND "share" BETWEEN 0 AND 16
        AND "blocked_key" = "blocked_key" | 0 AND ("sealed" = 0 OR "sealed" = 1)
        AND ("lane" > 0 OR "blocked_key" = 0) AND ("lane" = 0 OR "share" = 0)),
    CONSTRAINT "seq, copies, late_replacements and dedup_window_ms must be integers" CHECK (
        "seq" = "seq" | 0 AND "copies" = "copies" | 0
        AND "late_replacements" = "late_replacements" | 0 AND "dedup_window_ms" = "dedup_window_ms" | 0),
    CONSTRAINT "expires_after_ms must be an integer of at least 0"
        CHECK ("expires_after_ms" = "expires_after_ms" | 0 AND "expires_after_ms" >= 0),
    CONSTRAINT "on_expiry must be dead, delete or deliver"
        CHECK ("on_expiry" IS NULL OR "on_expiry" = 'dead' OR "on_expiry" = 'delete' OR "on_expiry" = 'deliver')
);

-- Rows that can be claimed, in claim order for each route.
CREATE INDEX "main"."outbox_waiting"
    ON "outbox" ("topic", "subscriber", "lane", "blocked_key", "version", "sealed", "share", "available_at", "id")
    WHERE "state" = 'pending' AND "unsettled" = 0;

-- Rows that were claimed and not settled, where relays look for expired leases.
CREATE INDEX "main"."outbox_leases"
    ON "outbox" ("topic", "subscriber", "lane", "blocked_key", "version", "sealed", "share", "leased_until")
    WHERE "unsettled" > 0;

-- Dead letters by time, and by route. A row that was settled by hand may lack "settled_at".
CREATE INDEX "main"."outbox_died" ON "outbox" ((ifnull("settled_at", "created_at")), "id")
    WHERE "state" = 'dead';

CREATE INDEX "main"."outbox_dead_routes"
    ON "outbox" ("topic", "subscriber", "lane", "blocked_key", "version", "sealed", "share",
        (ifnull("settled_at", "created_at")), "id")
    WHERE "state" = 'dead';

-- Delivered rows that are kept until they are purged.
CREATE INDEX "main"."outbox_kept"
    ON "outbox" ("topic", "subscriber", "lane", "blocked_key", "version", "sealed", "share",
        (ifnull("settled_at", "created_at")), "id")
    WHERE "state" = 'delivered';

CREATE UNIQUE INDEX "main"."outbox_dedup_keys" ON "outbox" ("topic", "dedup_key", "subscriber")
    WHERE "dedup_key" IS NOT NULL;

-- The subscribers' copies of a message.
CREATE INDEX "main"."outbox_copies" ON "outbox" ("message_id")
    WHERE "message_id" IS NOT NULL;

-- Delivered messages that are only remembered, by the end of their dedup window.
CREATE INDEX "main"."outbox_remembered" ON "outbox" ("remembered_until")
    WHERE "remembered_until" IS NOT NULL;

-- The running relays, and what they serve.
CREATE TABLE "main"."outbox_relays" (
    "id" TEXT PRIMARY KEY NOT NULL CHECK (typeof("id") IN ('text')),
    "routes" TEXT NOT NULL CHECK (json_valid("routes")) CHECK (typeof("routes") IN ('text')),
    "started_at" INTEGER NOT NULL DEFAULT (CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER))
        CHECK (typeof("started_at") IN ('integer')),
    "seen_at" INTEGER NOT NULL DEFAULT (CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER))
        CHECK (typeof("seen_at") IN ('integer')),
    "name" TEXT CHECK (typeof("name") IN ('text', 'null')),
    "unavailable" TEXT CHECK ("unavailable" IS NULL OR json_valid("unavailable")),
    "knows" INTEGER CHECK (typeof("knows") IN ('integer', 'null')),
    "service_file" TEXT CHECK (typeof("service_file") IN ('text', 'null')),
    "host" TEXT CHECK (typeof("host") IN ('text', 'null')),
    "build" TEXT CHECK (typeof("build") IN ('text', 'null')),
    "endpoints" TEXT CHECK (typeof("endpoints") IN ('text', 'null')),
    "activity" TEXT CHECK (typeof("activity") IN ('text', 'null'))
);

-- Dead letters that an operator has discarded, without their payloads and headers.
CREATE TABLE "main"."outbox_discarded" (
    "id" TEXT PRIMARY KEY NOT NULL CHECK (typeof("id") IN ('text')),
    "topic" TEXT NOT NULL CHECK (typeof("topic") IN ('text')),
    "version" INTEGER NOT NULL CHECK (typeof("version") IN ('integer')),
    "key" TEXT CHECK (typeof("key") IN ('text', 'null')),
    "attempts" INTEGER NOT NULL CHECK (typeof("attempts") IN ('integer')),
    "redrives" INTEGER NOT NULL CHECK (typeof("redrives") IN ('integer')),
    "errors" TEXT NOT NULL CHECK (typeof("errors") IN ('text')),
    "reason" TEXT NOT NULL CHECK (typeof("reason") IN ('text')),
    "created_at" INTEGER NOT NULL CHECK (typeof("created_at") IN ('integer')),
    "died_at" INTEGER NOT NULL CHECK (typeof("died_at") IN ('integer')),
    "discarded_at" INTEGER NOT NULL DEFAULT (CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER))
        CHECK (typeof("discarded_at") IN ('integer')),
    "subscriber" TEXT,
    "message_id" TEXT
);

CREATE INDEX "main"."outbox_discarded_at" ON "outbox_discarded" ("discarded_at", "id");
CREATE INDEX "main"."outbox_discarded_of" ON "outbox_discarded" ("message_id") WHERE "message_id" IS NOT NULL;

-- The discard of an older command writes no subscriber, so it fails here.
CREATE TRIGGER "main"."outbox_discarded_for" BEFORE INSERT ON "outbox_discarded"
WHEN new."subscriber" IS NULL
BEGIN
    SELECT RAISE(ABORT, 'a discarded message needs a subscriber, which may be empty; upgrade the program that discards it');
END;

-- Operators' changes. A long change has one part for each of its transactions.
CREATE TABLE "main"."outbox_journal" (
    "id" TEXT NOT NULL,
    "part" INTEGER NOT NULL DEFAULT 0,
    "at" INTEGER NOT NULL DEFAULT (CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)),
    "operator" TEXT,
    "role" TEXT,
    "action" TEXT NOT NULL,
    "topic" TEXT,
    "message" TEXT,
    "key" TEXT,
    "filter" TEXT,
    "count" INTEGER NOT NULL,
    "reason" TEXT,
    "replaced" TEXT,
    "subscriber" TEXT NOT NULL DEFAULT '',
    "request" INTEGER,
    PRIMARY KEY ("id", "part")
);

CREATE INDEX "main"."outbox_journal_of" ON "outbox_journal" ("message", "id") WHERE "message" IS NOT NULL;
CREATE INDEX "main"."outbox_journal_at" ON "outbox_journal" ("at");

-- The subscribers of each topic.
CREATE TABLE "main"."outbox_subscribers" (
    "topic" TEXT NOT NULL,
    "subscriber" TEXT NOT NULL,
    "since" INTEGER NOT NULL DEFAULT (CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)),
    PRIMARY KEY ("topic", "subscriber")
);

-- Operators' pauses.
CREATE TABLE "main"."outbox_pauses" (
    "topic" TEXT NOT NULL CHECK (typeof("topic") = 'text'),
    "subscriber" TEXT NOT NULL DEFAULT '' CHECK (typeof("subscriber") = 'text'),
    "reason" TEXT CHECK (typeof("reason") IN ('text', 'null')),
    "paused_at" INTEGER NOT NULL DEFAULT (CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER))
        CHECK (typeof("paused_at") = 'integer'),
    PRIMARY KEY ("topic", "subscriber")
);

-- Handlers that reported a dependency as unavailable. No relay calls them before the outage ends.
CREATE TABLE "main"."outbox_outages" (
    "topic" TEXT NOT NULL,
    "subscriber" TEXT NOT NULL DEFAULT '',
    "handler" TEXT,
    "reason" TEXT NOT NULL,
    "since" INTEGER NOT NULL CHECK (typeof("since") = 'integer'),
    "until" INTEGER NOT NULL CHECK (typeof("until") = 'integer'),
    PRIMARY KEY ("topic", "subscriber")
);

-- Facts about the whole outbox, such as its environment.
CREATE TABLE "main"."outbox_settings" (
    "name" TEXT PRIMARY KEY NOT NULL,
    "value" TEXT NOT NULL
);

-- How relays serve each topic, and which services read it. A pattern such as `orders.*` has a row too.
CREATE TABLE "main"."outbox_topics" (
    "topic" TEXT PRIMARY KEY NOT NULL,
    "ordered" INTEGER NOT NULL DEFAULT 0 CHECK ("ordered" IN (0, 1)),
    "has_unnamed_handler" INTEGER NOT NULL DEFAULT 0 CHECK ("has_unnamed_handler" IN (0, 1)),
    "order_group" TEXT,
    "received" INTEGER NOT NULL DEFAULT 0 CHECK ("received" IN (0, 1)),
    "services" TEXT
);

-- The lanes of ordered topics. One relay at a time holds a lane, and delivers its messages.
CREATE TABLE "main"."outbox_lanes" (
    "topic" TEXT NOT NULL,
    "subscriber" TEXT NOT NULL DEFAULT '',
    "lane" INTEGER NOT NULL CHECK (typeof("lane") = 'integer' AND "lane" BETWEEN 1 AND 16),
    "holder" TEXT NOT NULL,
    "held_until" INTEGER NOT NULL CHECK (typeof("held_until") = 'integer'),
    PRIMARY KEY ("topic", "subscriber", "lane")
);

-- The progress of recurring messages.
CREATE TABLE "main"."outbox_schedules" (
    "topic" TEXT NOT NULL,
    "pattern_hash" TEXT NOT NULL,
    "last_tick" INTEGER CHECK (typeof("last_tick") IN ('integer', 'null')),
    "enabled_at" INTEGER CHECK (typeof("enabled_at") IN ('integer', 'null')),
    PRIMARY KEY ("topic", "pattern_hash")
);

-- Work that one relay at a time does, such as the purge.
CREATE TABLE "main"."outbox_locks" (
    "name" TEXT PRIMARY KEY NOT NULL,
    "holder" TEXT NOT NULL,
    "held_until" INTEGER NOT NULL CHECK (typeof("held_until") = 'integer')
);

-- The reader and the progress of each source.
CREATE TABLE "main"."outbox_sources" (
    "name" TEXT PRIMARY KEY NOT NULL,
    "holder" TEXT,
    "held_until" INTEGER CHECK (typeof("held_until") IN ('integer', 'null')),
    "position" TEXT,
    "records" INTEGER NOT NULL DEFAULT 0 CHECK (typeof("records") = 'integer'),
    "unrouted" INTEGER NOT NULL DEFAULT 0 CHECK (typeof("unrouted") = 'integer'),
    "routing" INTEGER CHECK (typeof("routing") IN ('integer', 'null')),
    "routing_since" INTEGER NOT NULL DEFAULT 0 CHECK (typeof("routing_since") = 'integer'),
    "gaps" INTEGER NOT NULL DEFAULT 0,
    "lost" INTEGER NOT NULL DEFAULT 0,
    "last_gap" TEXT,
    "last_gap_at" INTEGER,
    "caught_up_at" INTEGER
);

-- The ids by which sources detect duplicates.
CREATE TABLE "main"."outbox_received" (
    "source" TEXT NOT NULL,
    "source_id" TEXT NOT NULL,
    "received_at" INTEGER NOT NULL DEFAULT (CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)),
    "topic_hash" INTEGER,
    "channel_hash" INTEGER,
    "digest" TEXT,
    "key_hash" INTEGER,
    "written_at_ms" INTEGER,
    "reuses" INTEGER,
    PRIMARY KEY ("source_id", "source")
);

CREATE INDEX "main"."outbox_received_at" ON "outbox_received" ("source", "received_at");
CREATE INDEX "main"."outbox_digest_keys" ON "outbox_received" ("key_hash") WHERE "key_hash" IS NOT NULL;

-- One row for each minute and queue that had traffic or a backlog.
CREATE TABLE "main"."outbox_traffic" (
    "minute" INTEGER NOT NULL,
    "topic" TEXT NOT NULL,
    "subscriber" TEXT NOT NULL DEFAULT '',
    "delivered" INTEGER NOT NULL DEFAULT 0,
    "failed" INTEGER NOT NULL DEFAULT 0,
    "delay_ms" INTEGER NOT NULL DEFAULT 0,
    "backlog" INTEGER NOT NULL DEFAULT 0,
    "backlog_capped" INTEGER NOT NULL DEFAULT 0,
    "counted_at" INTEGER,
    PRIMARY KEY ("minute", "topic", "subscriber")
) WITHOUT ROWID;

-- The newest time that an ordered message has got, and whether the clock was behind that time. The table has one row.
CREATE TABLE "main"."outbox_clock" (
    "at" INTEGER NOT NULL,
    "raised" INTEGER NOT NULL
);

INSERT INTO "main"."outbox_clock" ("at", "raised") VALUES (0, 0);

-- If the clock has stepped back, an ordered message gets the newest time instead, so that it overtakes no earlier one. That is limited to
-- a minute, or a clock that was once a year ahead would stop all ordered topics for a year. Equal times are ordered by rowid, and a rowid
-- can be reused, so each step adds a millisecond.
CREATE TRIGGER "main"."outbox_stamp" AFTER INSERT ON "outbox"
WHEN new."key" IS NOT NULL AND new."message_id" IS NULL AND new."state" = 'pending'
    AND (new."lane" > 0 OR EXISTS (SELECT 1 FROM "outbox_topics" WHERE "topic" = new."topic" AND "ordered"))
    AND new."available_at" = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
BEGIN
    UPDATE "outbox_clock" SET "raised" = "at" - new."available_at" BETWEEN 1 AND 60000,
        "at" = CASE WHEN "at" - new."available_at" BETWEEN 1 AND 60000 THEN "at" + 1 - "raised" ELSE new."available_at" END
    WHERE "at" <> new."available_at";
    UPDATE "outbox" SET "available_at" = (SELECT "at" FROM "outbox_clock")
    WHERE (SELECT "at" FROM "outbox_clock") > new."available_at" AND rowid = new.rowid;
END;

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

-- The migrations that the tables include, each with the oldest table format whose builds can use the result.
CREATE TABLE IF NOT EXISTS "main"."outbox_history" (
    "version" INTEGER PRIMARY KEY CHECK (typeof("version") IN ('integer')),
    "min_reader" INTEGER NOT NULL CHECK (typeof("min_reader") IN ('integer')),
    "applied_at" INTEGER NOT NULL DEFAULT (CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER))
        CHECK (typeof("applied_at") IN ('integer'))
);

INSERT INTO "main"."outbox_history" ("version", "min_reader")
VALUES (1, 1), (2, 1), (3, 1), (4, 1), (5, 1), (6, 1), (7, 1), (8, 8), (9, 8), (10, 8), (11, 8), (12, 8), (13, 8), (14, 8);
