-- Adds what a relay needs in order to receive messages from a broker. No table is rewritten.

-- One row for each source. A relay locks it while it stores a batch, so the batches of a source are stored one after another.
CREATE TABLE "public"."outbox_sources" (
    "name" text COLLATE "C" PRIMARY KEY,
    -- For a source that one relay at a time reads: the reader's fencing token, the end of its lease, and the broker's position of the
    -- last stored record.
    "holder" uuid,
    "held_until" timestamptz,
    "position" text,
    -- How many records have been read, and how many of them were stored as unrouted.
    "records" bigint NOT NULL DEFAULT 0,
    "unrouted" bigint NOT NULL DEFAULT 0,
    -- A hash of the settings under which all unrouted records after the first `routing_since` were stored.
    "routing" bigint,
    "routing_since" bigint NOT NULL DEFAULT 0
);

-- The ids by which duplicates are detected.
CREATE TABLE "public"."outbox_received" (
    "source" text COLLATE "C" NOT NULL,
    "source_id" text COLLATE "C" NOT NULL,
    "received_at" timestamptz NOT NULL DEFAULT statement_timestamp(),
    PRIMARY KEY ("source_id", "source")
);

CREATE INDEX "outbox_received_at" ON "public"."outbox_received" ("source", "received_at");

-- For a received message: its source, and the id under which it was published.
ALTER TABLE "public"."outbox" ADD COLUMN "source" text COLLATE "C", ADD COLUMN "source_id" text COLLATE "C";

ALTER TABLE "public"."outbox_topics" ADD COLUMN "received" boolean NOT NULL DEFAULT false;

-- The owner of the message table must be able to run later migrations.
DO $$
DECLARE
    owner CONSTANT regrole := relowner FROM pg_class WHERE oid = '"public"."outbox"'::regclass;
BEGIN
    EXECUTE format('ALTER TABLE "public"."outbox_sources" OWNER TO %s', owner);
    EXECUTE format('ALTER TABLE "public"."outbox_received" OWNER TO %s', owner);
EXCEPTION WHEN insufficient_privilege THEN
    -- The owner may not create tables in this schema.
END
$$;
