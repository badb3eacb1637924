-- Adds what a relay needs in order to receive messages from a broker. No row is read or copied.

CREATE TABLE "main"."outbox_sources" (
    "name" TEXT PRIMARY KEY NOT NULL,
    -- For a source that one relay at a time reads: the reader's fencing token, the end of its lease, and the broker's position of the
    -- last stored record.
    "holder" TEXT,
    "held_until" INTEGER CHECK (typeof("held_until") IN ('integer', 'null')),
    "position" TEXT,
    -- How many records have been read, and how many of them were stored as unrouted.
    "records" INTEGER NOT NULL DEFAULT 0 CHECK (typeof("records") = 'integer'),
    "unrouted" INTEGER NOT NULL DEFAULT 0 CHECK (typeof("unrouted") = 'integer'),
    -- A hash of the settings under which all unrouted records after the first `routing_since` were stored.
    "routing" INTEGER CHECK (typeof("routing") IN ('integer', 'null')),
    "routing_since" INTEGER NOT NULL DEFAULT 0 CHECK (typeof("routing_since") = 'integer')
);

-- The ids by which duplicates are detected.
CREATE TABLE "main"."outbox_received" (
    "source" TEXT NOT NULL,
    "source_id" TEXT NOT NULL,
    "received_at" INTEGER NOT NULL DEFAULT (CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)),
    PRIMARY KEY ("source_id", "source")
);

CREATE INDEX "main"."outbox_received_at" ON "outbox_received" ("source", "received_at");

-- For a received message: its source, and the id under which it was published.
ALTER TABLE "main"."outbox" ADD COLUMN "source" TEXT;
ALTER TABLE "main"."outbox" ADD COLUMN "source_id" TEXT;

ALTER TABLE "main"."outbox_topics" ADD COLUMN "received" INTEGER NOT NULL DEFAULT 0 CHECK ("received" IN (0, 1));
