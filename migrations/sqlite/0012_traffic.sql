-- Adds the traffic history, and the columns in which a relay describes itself. The message table is not changed.

-- One row for each minute and queue that had traffic or a backlog. The row with an empty topic records that a relay ran in that minute.
CREATE TABLE "main"."outbox_traffic" (
    "minute" INTEGER NOT NULL,
    "topic" TEXT NOT NULL,
    "subscriber" TEXT NOT NULL DEFAULT '',
    "delivered" INTEGER NOT NULL DEFAULT 0,
    "failed" INTEGER NOT NULL DEFAULT 0,
    "delay_ms" INTEGER NOT NULL DEFAULT 0,
    -- The messages that were due or in flight at `counted_at`, and whether the count stopped at its limit.
    "backlog" INTEGER NOT NULL DEFAULT 0,
    "backlog_capped" INTEGER NOT NULL DEFAULT 0,
    "counted_at" INTEGER,
    PRIMARY KEY ("minute", "topic", "subscriber")
) WITHOUT ROWID;

ALTER TABLE "main"."outbox_relays" ADD COLUMN "host" TEXT CHECK (typeof("host") IN ('text', 'null'));
ALTER TABLE "main"."outbox_relays" ADD COLUMN "build" TEXT CHECK (typeof("build") IN ('text', 'null'));
ALTER TABLE "main"."outbox_relays" ADD COLUMN "endpoints" TEXT CHECK (typeof("endpoints") IN ('text', 'null'));
ALTER TABLE "main"."outbox_relays" ADD COLUMN "activity" TEXT CHECK (typeof("activity") IN ('text', 'null'));
