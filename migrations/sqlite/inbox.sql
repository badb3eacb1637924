-- What the consumers of an inbox have handled. Made by `migrate_inbox` alone, for who has one; as its own file, outside of the
-- versions of the other tables.
CREATE TABLE IF NOT EXISTS "main"."outbox_inbox" (
    "consumer" TEXT NOT NULL,
    -- The message's id, or the request's key.
    "message" TEXT NOT NULL,
    -- Of the request that came with the key.
    "fingerprint" TEXT,
    -- What the consumer has answered, as JSON.
    "result" TEXT,
    -- How far a key has come, in the order of its messages.
    "position" TEXT,
    -- Milliseconds since 1970.
    "handled_at" INTEGER NOT NULL DEFAULT (CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)),
    PRIMARY KEY ("consumer", "message")
);

-- For the purge.
CREATE INDEX IF NOT EXISTS "main"."outbox_inbox_at" ON "outbox_inbox" ("handled_at");
