-- Adds the columns and tables of format 9. Nothing uses them before migration 8, so relays and publishers of every earlier format
-- keep running. No table is rewritten.

-- Operators' pauses. A queue is paused if a row has its topic or '*', and its subscriber or ''.
CREATE TABLE "public"."outbox_pauses" (
    "topic" text COLLATE "C" NOT NULL,
    -- Empty to pause the topic with all its present and future subscribers.
    "subscriber" text COLLATE "C" NOT NULL DEFAULT '',
    "reason" text,
    "paused_at" timestamptz NOT NULL DEFAULT clock_timestamp(),
    PRIMARY KEY ("topic", "subscriber")
);

-- Handlers that reported a dependency as unavailable. No relay calls them before `until`.
CREATE TABLE "public"."outbox_outages" (
    "topic" text COLLATE "C" NOT NULL,
    "subscriber" text COLLATE "C" NOT NULL DEFAULT '',
    "handler" text,
    "reason" text NOT NULL,
    "since" timestamptz NOT NULL,
    "until" timestamptz NOT NULL,
    PRIMARY KEY ("topic", "subscriber")
);

-- Facts about the whole outbox: 'environment', 'transition' and 'unnamed handlers'.
CREATE TABLE "public"."outbox_settings" (
    "name" text COLLATE "C" PRIMARY KEY,
    "value" text NOT NULL
);

-- How relays serve each topic. A topic's row is also the lock for adding and removing its subscribers.
CREATE TABLE "public"."outbox_topics" (
    "topic" text COLLATE "C" PRIMARY KEY,
    "ordered" boolean NOT NULL DEFAULT false,
    "has_unnamed_handler" boolean NOT NULL DEFAULT false,
    -- The topics of a group share one order for each key.
    "order_group" text COLLATE "C"
);

-- The lanes of ordered topics. One relay at a time holds a lane, and delivers its messages.
CREATE TABLE "public"."outbox_lanes" (
    "topic" text COLLATE "C" NOT NULL,
    "subscriber" text COLLATE "C" NOT NULL DEFAULT '',
    "lane" smallint NOT NULL,
    "holder" uuid NOT NULL,
    "held_until" timestamptz NOT NULL,
    -- Drawn whenever a holder has restored the lane.
    "fencing_token" uuid,
    -- The messages that were claimed without an update of their rows, and the end of their lease.
    "in_flight" uuid[],
    "leased_until" timestamptz,
    PRIMARY KEY ("topic", "subscriber", "lane")
);

-- Random ids can't be compressed.
ALTER TABLE "public"."outbox_lanes" ALTER COLUMN "in_flight" SET STORAGE EXTERNAL;

-- The progress of recurring messages.
CREATE TABLE "public"."outbox_schedules" (
    "topic" text COLLATE "C" NOT NULL,
    "pattern_hash" text COLLATE "C" NOT NULL,
    -- All ticks up to this time are published.
    "last_tick" timestamptz NOT NULL,
    "enabled_at" timestamptz,
    PRIMARY KEY ("topic", "pattern_hash")
);

-- Work that one relay at a time does, such as the purge.
CREATE TABLE "public"."outbox_locks" (
    "name" text COLLATE "C" PRIMARY KEY,
    "holder" uuid NOT NULL,
    "held_until" timestamptz NOT NULL
);

ALTER TABLE "public"."outbox"
    -- Empty for a message as it was published. On a copy, the subscriber's name or '(unnamed)'.
    ADD COLUMN "subscriber" text COLLATE "C" NOT NULL DEFAULT '',
    -- 1 to 16 in an ordered topic.
    ADD COLUMN "lane" smallint NOT NULL DEFAULT 0,
    -- The hash of the key, while the row is in the queue of a blocked key.
    ADD COLUMN "blocked_key" bigint NOT NULL DEFAULT 0,
    -- Whether the payload is encrypted.
    ADD COLUMN "sealed" boolean NOT NULL DEFAULT false,
    -- The group of tenants, 1 to 16. It is 0 without a tenant, and in a lane.
    ADD COLUMN "share" smallint NOT NULL DEFAULT 0,
    -- Orders the rows of a lane that have the same due time. Migration 8 makes it an identity column.
    ADD COLUMN "seq" bigint NOT NULL DEFAULT 0,
    -- Drawn by a claim, or by the publish of a lane's row. Every settle clears it.
    ADD COLUMN "fencing_token" uuid,
    -- The relay that claimed the row last.
    ADD COLUMN "claimed_by" uuid,
    -- The next attempt of a row that blocks its key.
    ADD COLUMN "retry_at" timestamptz,
    -- On a subscriber's row: the id of the published message, and the number of subscribers that got it.
    ADD COLUMN "message_id" uuid,
    ADD COLUMN "copies" integer,
    -- The `since` of the newest subscriber at the fan-out. Every subscriber that had joined by then got its own copy.
    ADD COLUMN "subscribers_as_of" timestamptz,
    -- The message expires `expires_after_ms` after `expires_from`. Then it becomes 'dead', or the relay will 'delete' it, or, after
    -- a redrive, 'deliver' it anyway.
    ADD COLUMN "expires_from" timestamptz,
    ADD COLUMN "expires_after_ms" bigint,
    ADD COLUMN "on_expiry" text,
    -- How often the message was replaced while it was overdue. NULL unless it was published by `replace`.
    ADD COLUMN "late_replacements" integer,
    -- How long the id and the dedup key are remembered after the delivery, and the end of that time once the payload is gone.
    ADD COLUMN "dedup_window_ms" bigint,
    ADD COLUMN "remembered_until" timestamptz,
    -- When an operator erased the payload, the key and the headers.
    ADD COLUMN "erased_at" timestamptz;

-- The first column of the two indexes that every message passes through. Postgres compares index entries much faster if all their
-- columns have a fixed width: with the topic and the subscriber themselves, inserting a row takes half as many instructions again.
CREATE OR REPLACE FUNCTION "public"."outbox_queue_hash"(topic text, subscriber text) RETURNS bigint LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN hashtextextended(topic COLLATE "C", hashtextextended(subscriber COLLATE "C", 0));

-- Every role that writes a message needs it. The grant is for databases where functions are private by default.
GRANT EXECUTE ON FUNCTION "public"."outbox_queue_hash"(text, text) TO PUBLIC;

ALTER TABLE "public"."outbox_relays"
    ADD COLUMN "name" text,
    -- The outages of the relay's handlers.
    ADD COLUMN "unavailable" jsonb;

ALTER TABLE "public"."outbox_discarded"
    ADD COLUMN "subscriber" text COLLATE "C" NOT NULL DEFAULT '',
    ADD COLUMN "message_id" uuid;

CREATE INDEX "outbox_discarded_of" ON "public"."outbox_discarded" ("message_id") WHERE "message_id" IS NOT NULL;

ALTER TABLE "public"."outbox_journal" ADD COLUMN "subscriber" text COLLATE "C" NOT NULL DEFAULT '';
