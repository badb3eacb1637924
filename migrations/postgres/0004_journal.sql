-- What operators did, each change in its own transaction. Who changes anything needs INSERT here, and no more.
CREATE TABLE "public"."outbox_journal" (
    -- One change; a long one has a part for each of its transactions.
    "id" uuid NOT NULL,
    "part" integer NOT NULL DEFAULT 0,
    "at" timestamptz NOT NULL DEFAULT clock_timestamp(),
    -- The name that the person gave, and the database's role.
    "operator" text,
    "role" text DEFAULT current_user,
    -- redrive, correct, discard, pause, resume, purge, ...
    "action" text NOT NULL,
    "topic" text COLLATE "C",
    "message" uuid,
    -- The key of the message, or of the messages that were chosen.
    "key" text,
    -- What else they were chosen by, as JSON.
    "filter" text,
    "count" bigint NOT NULL,
    "reason" text,
    -- The payload that another one has replaced.
    "replaced" text,
    PRIMARY KEY ("id", "part")
);

-- The story of a message.
CREATE INDEX "outbox_journal_of" ON "public"."outbox_journal" ("message", "id") WHERE "message" IS NOT NULL;

-- For the purge.
CREATE INDEX "outbox_journal_at" ON "public"."outbox_journal" ("at");
