-- What operators did, each change in its own transaction.
CREATE TABLE "main"."outbox_journal" (
    -- One change; a long one has a part for each of its transactions.
    "id" TEXT NOT NULL,
    "part" INTEGER NOT NULL DEFAULT 0,
    "at" INTEGER NOT NULL DEFAULT (CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)),
    -- The name that the person gave. SQLite has no roles.
    "operator" TEXT,
    "role" TEXT,
    -- redrive, correct, discard, pause, resume, purge, ...
    "action" TEXT NOT NULL,
    "topic" TEXT,
    "message" TEXT,
    -- The key of the message, or of the messages that were chosen.
    "key" TEXT,
    -- What else they were chosen by, as JSON.
    "filter" TEXT,
    "count" INTEGER NOT NULL,
    "reason" TEXT,
    -- The payload that another one has replaced.
    "replaced" TEXT,
    PRIMARY KEY ("id", "part")
);

-- The story of a message.
CREATE INDEX "main"."outbox_journal_of" ON "outbox_journal" ("message", "id") WHERE "message" IS NOT NULL;

-- For the purge.
CREATE INDEX "main"."outbox_journal_at" ON "outbox_journal" ("at");
