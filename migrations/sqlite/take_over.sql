-- Moves the unsent rows of the hand-written table "my_outbox" into the outbox. Stop the loop that sends them first. You can run this
-- script again. A trigger moves the rows that old programs write later.
--
-- Adapt the columns to your table: id, topic, key, payload, created_at and published_at. If your rows have no key, write NULL for it.
-- An id that is a UUID is kept. Rows are ordered by their id if it is a number, and otherwise by created_at.
-- Times must be in a form that SQLite's date functions read. Run the script in one transaction.

-- Messages are delivered in the order of their due times. Those are counted back from the oldest row, so newer messages come later.
INSERT INTO "outbox" ("id", "topic", "key", "payload", "created_at", "available_at")
SELECT lower(CASE WHEN length(unsent.id) = 36 THEN unsent.id ELSE printf('%s-%s-4%.3s-8%.3s-%s',
        hex(randomblob(4)), hex(randomblob(2)), hex(randomblob(2)), hex(randomblob(2)), hex(randomblob(6))) END),
    unsent.topic, unsent.key, unsent.payload,
    CAST(round((julianday(unsent.created_at) - 2440587.5) * 86400000) AS INTEGER),
    CAST(round((min(min(julianday(unsent.created_at)) OVER (), julianday('now')) - 2440587.5) * 86400000) AS INTEGER)
        - row_number() OVER (
            ORDER BY CASE typeof(unsent.id) WHEN 'integer' THEN unsent.id END DESC, unsent.created_at DESC, unsent.rowid DESC)
FROM "my_outbox" AS unsent
WHERE unsent.published_at IS NULL
ON CONFLICT DO NOTHING;

UPDATE "my_outbox" SET published_at = strftime('%Y-%m-%d %H:%M:%f', 'now') WHERE published_at IS NULL;

DROP TRIGGER IF EXISTS "my_outbox_handed_over";

CREATE TRIGGER "my_outbox_handed_over" AFTER INSERT ON "my_outbox"
WHEN NEW.published_at IS NULL
BEGIN
    INSERT INTO "outbox" ("id", "topic", "key", "payload", "created_at")
    VALUES (lower(CASE WHEN length(NEW.id) = 36 THEN NEW.id ELSE printf('%s-%s-4%.3s-8%.3s-%s',
            hex(randomblob(4)), hex(randomblob(2)), hex(randomblob(2)), hex(randomblob(2)), hex(randomblob(6))) END),
        NEW.topic, NEW.key, NEW.payload, CAST(round((julianday(NEW.created_at) - 2440587.5) * 86400000) AS INTEGER));
    UPDATE "my_outbox" SET published_at = strftime('%Y-%m-%d %H:%M:%f', 'now') WHERE id = NEW.id;
END;

-- SQLite checks a trigger when it compiles an INSERT that could fire it. This one inserts nothing.
INSERT INTO "my_outbox" (published_at) SELECT NULL WHERE 0;
