-- Adds what `replace` needs in order to wait for the earlier call, keeps the order of messages when the clock steps back, and records
-- the services of each topic. No table is copied.

ALTER TABLE "main"."outbox" ADD COLUMN "follows" TEXT;
ALTER TABLE "main"."outbox_journal" ADD COLUMN "request" INTEGER;
ALTER TABLE "main"."outbox_topics" ADD COLUMN "services" TEXT;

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
