-- What the consumers of an inbox have handled. Made by `migrate_inbox` alone, for who has one; as its own file, outside of the
-- versions of the other tables.
CREATE TABLE IF NOT EXISTS "public"."outbox_inbox" (
    "consumer" text COLLATE "C" NOT NULL,
    -- The message's id, or the request's key.
    "message" text COLLATE "C" NOT NULL,
    -- Of the request that came with the key.
    "fingerprint" text,
    -- What the consumer has answered, as JSON.
    "result" text,
    -- How far a key has come, in the order of its messages.
    "position" text COLLATE "C",
    "handled_at" timestamptz NOT NULL DEFAULT clock_timestamp(),
    PRIMARY KEY ("consumer", "message")
);

-- For the purge.
CREATE INDEX IF NOT EXISTS "outbox_inbox_at" ON "public"."outbox_inbox" ("handled_at");
