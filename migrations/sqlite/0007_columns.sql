-- Adds a column or a table for every fact that format 6 encodes in another column. Nothing uses them until migration 8.
--
-- No row is copied, so every row keeps its rowid, which is part of its position in an ordered topic.

-- Empty for a message as it was published. Otherwise the subscriber that this copy is for: a name, or '(unnamed)'.
ALTER TABLE "main"."outbox" ADD COLUMN "subscriber" TEXT NOT NULL DEFAULT '';
-- From 1 to 16 in an ordered topic, otherwise 0.
ALTER TABLE "main"."outbox" ADD COLUMN "lane" INTEGER NOT NULL DEFAULT 0;
-- The hash of the key while the row is in the queue of a blocked key, otherwise 0.
ALTER TABLE "main"."outbox" ADD COLUMN "blocked_key" INTEGER NOT NULL DEFAULT 0;
-- 1 if the payload is encrypted.
ALTER TABLE "main"."outbox" ADD COLUMN "sealed" INTEGER NOT NULL DEFAULT 0;
-- The tenant's group, from 1 to 16. It is 0 without a tenant, and in a lane.
ALTER TABLE "main"."outbox" ADD COLUMN "share" INTEGER NOT NULL DEFAULT 0;
-- Orders the rows of a lane that have the same due time. NULL stands for the rowid. A copy has the value of its original.
ALTER TABLE "main"."outbox" ADD COLUMN "seq" INTEGER;
-- The id of the relay that claimed the row last.
ALTER TABLE "main"."outbox" ADD COLUMN "claimed_by" TEXT;
-- When the row that blocks its key is attempted again.
ALTER TABLE "main"."outbox" ADD COLUMN "retry_at" INTEGER;
-- In a subscriber's copy: the id of the published message, and the number of subscribers that it was fanned out to.
ALTER TABLE "main"."outbox" ADD COLUMN "message_id" TEXT;
ALTER TABLE "main"."outbox" ADD COLUMN "copies" INTEGER;
-- The `since` of the newest subscriber at the fan-out. Every subscriber that had joined by then got its own copy.
ALTER TABLE "main"."outbox" ADD COLUMN "subscribers_as_of" INTEGER;
-- The message expires this long after this time. It then becomes 'dead', or is deleted ('delete'). A redrive sets 'deliver'.
ALTER TABLE "main"."outbox" ADD COLUMN "expires_from" INTEGER;
ALTER TABLE "main"."outbox" ADD COLUMN "expires_after_ms" INTEGER;
ALTER TABLE "main"."outbox" ADD COLUMN "on_expiry" TEXT;
-- Set if `replace` published the message: how many times in a row it was replaced while it was overdue.
ALTER TABLE "main"."outbox" ADD COLUMN "late_replacements" INTEGER;
-- How long the id and the dedup key are remembered after the delivery, and the end of that time once the payload is gone.
ALTER TABLE "main"."outbox" ADD COLUMN "dedup_window_ms" INTEGER;
ALTER TABLE "main"."outbox" ADD COLUMN "remembered_until" INTEGER;
-- When an operator erased the contents.
--
-- SQLite reads the whole table for each added column that has a constraint, so this column carries the constraints of all the others.
-- They reject values that a relay could not read.
ALTER TABLE "main"."outbox" ADD COLUMN "erased_at" INTEGER
    CONSTRAINT "outbox_route" CHECK (
        typeof("subscriber") = 'text' AND typeof("lane") = 'integer' AND typeof("blocked_key") = 'integer'
        AND typeof("share") = 'integer' AND "lane" BETWEEN 0 AND 16 AND "share" BETWEEN 0 AND 16 AND "sealed" IN (0, 1)
        AND ("lane" > 0 OR "blocked_key" = 0) AND ("lane" = 0 OR "share" = 0))
    CONSTRAINT "outbox_seq" CHECK ("seq" IS NULL OR typeof("seq") = 'integer')
    CONSTRAINT "outbox_claimed_by" CHECK ("claimed_by" IS NULL OR (typeof("claimed_by") = 'text' AND length("claimed_by") = 36))
    CONSTRAINT "outbox_retry_at" CHECK (
        "retry_at" IS NULL OR (typeof("retry_at") = 'integer' AND "retry_at" BETWEEN 0 AND 253402300799999))
    CONSTRAINT "outbox_message_id" CHECK ("message_id" IS NULL OR (
        typeof("message_id") = 'text' AND "message_id" NOT GLOB '*[^0-9a-f-]*' AND length(replace("message_id", '-', '')) = 32
        AND "message_id" GLOB '????????-????-????-????-????????????'))
    CONSTRAINT "outbox_counts" CHECK (
        ("copies" IS NULL OR typeof("copies") = 'integer')
        AND ("late_replacements" IS NULL OR typeof("late_replacements") = 'integer'))
    CONSTRAINT "outbox_as_of" CHECK ("subscribers_as_of" IS NULL OR typeof("subscribers_as_of") = 'integer')
    CONSTRAINT "outbox_expiry" CHECK (
        ("expires_from" IS NULL OR (typeof("expires_from") = 'integer' AND "expires_from" BETWEEN 0 AND 253402300799999))
        AND ("expires_after_ms" IS NULL OR (typeof("expires_after_ms") = 'integer' AND "expires_after_ms" >= 0))
        AND ("on_expiry" IS NULL OR "on_expiry" = 'dead' OR "on_expiry" = 'delete' OR "on_expiry" = 'deliver'))
    CONSTRAINT "outbox_dedup_window" CHECK (
        ("dedup_window_ms" IS NULL OR typeof("dedup_window_ms") = 'integer')
        AND ("remembered_until" IS NULL OR typeof("remembered_until") = 'integer'))
    CONSTRAINT "outbox_erased_at" CHECK (
        "erased_at" IS NULL OR (typeof("erased_at") = 'integer' AND "erased_at" BETWEEN 0 AND 253402300799999));

-- The relay's name, its handlers that are unavailable, and the newest table format that it knows.
ALTER TABLE "main"."outbox_relays" ADD COLUMN "name" TEXT CHECK (typeof("name") IN ('text', 'null'));
ALTER TABLE "main"."outbox_relays" ADD COLUMN "unavailable" TEXT CHECK ("unavailable" IS NULL OR json_valid("unavailable"));
ALTER TABLE "main"."outbox_relays" ADD COLUMN "knows" INTEGER CHECK (typeof("knows") IN ('integer', 'null'));

-- NULL only until migration 8, which makes the subscriber required.
ALTER TABLE "main"."outbox_discarded" ADD COLUMN "subscriber" TEXT;
ALTER TABLE "main"."outbox_discarded" ADD COLUMN "message_id" TEXT;
CREATE INDEX "main"."outbox_discarded_of" ON "outbox_discarded" ("message_id") WHERE "message_id" IS NOT NULL;

ALTER TABLE "main"."outbox_journal" ADD COLUMN "subscriber" TEXT NOT NULL DEFAULT '';

-- Operators' pauses. An empty subscriber pauses the topic with all its subscribers, and the topic '*' pauses everything.
CREATE TABLE "main"."outbox_pauses" (
    "topic" TEXT NOT NULL CHECK (typeof("topic") = 'text'),
    "subscriber" TEXT NOT NULL DEFAULT '' CHECK (typeof("subscriber") = 'text'),
    "reason" TEXT CHECK (typeof("reason") IN ('text', 'null')),
    "paused_at" INTEGER NOT NULL DEFAULT (CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER))
        CHECK (typeof("paused_at") = 'integer'),
    PRIMARY KEY ("topic", "subscriber")
);

-- Handlers that have reported that they are unavailable until a certain time. No relay calls them before then.
CREATE TABLE "main"."outbox_outages" (
    "topic" TEXT NOT NULL,
    "subscriber" TEXT NOT NULL DEFAULT '',
    "handler" TEXT,
    "reason" TEXT NOT NULL,
    "since" INTEGER NOT NULL CHECK (typeof("since") = 'integer'),
    "until" INTEGER NOT NULL CHECK (typeof("until") = 'integer'),
    PRIMARY KEY ("topic", "subscriber")
);

-- Facts about the outbox as a whole: 'environment', 'transition' and 'unnamed handlers'.
CREATE TABLE "main"."outbox_settings" (
    "name" TEXT PRIMARY KEY NOT NULL,
    "value" TEXT NOT NULL
);

-- What relays have declared about each topic.
CREATE TABLE "main"."outbox_topics" (
    "topic" TEXT PRIMARY KEY NOT NULL,
    "ordered" INTEGER NOT NULL DEFAULT 0 CHECK ("ordered" IN (0, 1)),
    "has_unnamed_handler" INTEGER NOT NULL DEFAULT 0 CHECK ("has_unnamed_handler" IN (0, 1)),
    -- The topics of a group share one order for each key.
    "order_group" TEXT
);

-- Which relay holds each lane of an ordered topic, and until when.
CREATE TABLE "main"."outbox_lanes" (
    "topic" TEXT NOT NULL,
    "subscriber" TEXT NOT NULL DEFAULT '',
    "lane" INTEGER NOT NULL CHECK (typeof("lane") = 'integer' AND "lane" BETWEEN 1 AND 16),
    "holder" TEXT NOT NULL,
    "held_until" INTEGER NOT NULL CHECK (typeof("held_until") = 'integer'),
    PRIMARY KEY ("topic", "subscriber", "lane")
);

-- Recurring messages: the time up to which each pattern's ticks are published, and when the pattern was enabled.
CREATE TABLE "main"."outbox_schedules" (
    "topic" TEXT NOT NULL,
    "pattern_hash" TEXT NOT NULL,
    "last_tick" INTEGER CHECK (typeof("last_tick") IN ('integer', 'null')),
    "enabled_at" INTEGER CHECK (typeof("enabled_at") IN ('integer', 'null')),
    PRIMARY KEY ("topic", "pattern_hash")
);

-- Maintenance that one relay at a time does, such as the purge: which relay holds the lock, and until when.
CREATE TABLE "main"."outbox_locks" (
    "name" TEXT PRIMARY KEY NOT NULL,
    "holder" TEXT NOT NULL,
    "held_until" INTEGER NOT NULL CHECK (typeof("held_until") = 'integer')
);
