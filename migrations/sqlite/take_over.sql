-- Moves the unsent rows of the hand-written table "my_outbox" into the outbox, or fails and changes nothing. Stop the loop that sends
-- them first. A trigger moves the rows that old programs write later. Run the script in one transaction. You can run it again.
--
-- Adapt the two places that are marked ADAPT, and published_at wherever it appears.

DROP TRIGGER IF EXISTS "my_outbox_handed_over";
DROP VIEW IF EXISTS "my_outbox_message";
DROP VIEW IF EXISTS "my_outbox_row";

-- ADAPT: the message for each of your rows. Write NULL for what your table does not have.
-- An id that is a UUID is kept. Rows are ordered by their id if it is a number, and otherwise by created_at.
-- The headers are a JSON object. Times must be text that SQLite's date functions read, such as datetime(unsent.due, 'unixepoch').
-- A time without an offset is read as UTC, so write datetime(unsent.name, 'utc') for a local time.
-- The WHERE clause excludes the rows that your loop skips, for example with unsent.status <> 'cancelled'.
CREATE VIEW "my_outbox_row" AS
SELECT unsent.id AS "id",
    unsent.topic AS "topic",
    unsent.key AS "key",
    unsent.payload AS "payload",
    unsent.created_at AS "created_at",
    NULL AS "version",
    NULL AS "headers",
    NULL AS "due_at",
    unsent.published_at IS NULL AS "is_unsent",
    -- The value that marks the row as sent.
    ifnull(unsent.created_at, datetime('now')) AS "mark",
    unsent.rowid AS "place"
FROM "my_outbox" AS unsent
WHERE 1;

-- A script cannot raise an error, but the error for an invalid JSON path quotes the path.
-- ADAPT: list each column once you have mapped it above, or have decided that no message needs it.
WITH listed (mapped, ignored, sent) AS (SELECT 'id, topic, key, payload, created_at', '', 'published_at'),
unknown (names) AS (
    SELECT group_concat(name, ', ') FROM listed, pragma_table_xinfo('my_outbox')
    WHERE NOT instr(lower(replace(printf(',%s,%s,%s,', mapped, ignored, sent), ' ', '')), lower(',' || name || ','))),
local (times) AS (
    SELECT group_concat(name, ', ') FROM listed, pragma_table_xinfo('my_outbox')
    WHERE dflt_value LIKE '%localtime%' AND instr(lower(replace(printf(',%s,', mapped), ' ', '')), lower(',' || name || ','))
        AND NOT EXISTS (SELECT 1 FROM sqlite_master WHERE name = 'my_outbox_row' AND sql LIKE '%''utc''%')),
-- The table's definition, without the usual check of the two times, which the mark satisfies.
definition (rest) AS (
    SELECT replace(replace(replace(replace(replace(lower(sql), ' ', ''), char(34), ''), char(10), ''),
        sent || 'isnullor' || sent || '>=created_at', ''), sent || '>=created_at', '')
    FROM listed, sqlite_master WHERE type = 'table' AND name = 'my_outbox' COLLATE NOCASE)
SELECT 1 FROM listed, unknown, local, definition WHERE json_extract('{}', CASE
    WHEN names IS NOT NULL
        THEN 'the script does not know these columns: ' || names || '; map each one and list it as mapped, or list it as ignored'
    WHEN times IS NOT NULL
        THEN 'these columns are in local time: ' || times || '; map each one with the modifier utc, and run the script in the same zone'
    WHEN rest LIKE '%' || sent || '%' || sent || '%'
        THEN 'marking a new row as sent could fail its INSERT, because ' || sent
            || ' is used by a constraint; add another column for the mark, and set it in the sent rows'
    ELSE '$.accepted' END);

-- The rows in the outbox's form, each with the reason why it cannot become a message, or NULL.
CREATE VIEW "my_outbox_message" AS
SELECT *, CASE
    WHEN ifnull(length("topic"), 0) NOT BETWEEN 1 AND 255 OR "topic" GLOB '*[^a-z0-9._-]*'
        THEN 'its topic must have only lowercase letters, digits, dots, hyphens and underscores'
    WHEN "payload" IS NULL THEN 'its payload is NULL'
    WHEN NOT json_valid("payload") THEN 'its payload is not JSON'
    WHEN typeof("version") <> 'integer' OR "version" NOT BETWEEN 1 AND 2147483647 THEN 'its version is not a number from 1 on'
    WHEN "headers" IS NOT NULL AND NOT (json_valid("headers") AND ltrim("headers", char(9, 10, 13, 32)) LIKE '{%')
        THEN 'its headers are not a JSON object'
    WHEN "created_at" IS NULL OR "created_at" < 0 OR "due_at" IS NULL THEN 'a time cannot be read'
END AS "fault" FROM (
    SELECT "id", "place", "is_unsent", "mark",
        CASE WHEN "id" GLOB '????????-????-????-????-????????????' AND length(replace("id", '-', '')) = 32
            AND "id" NOT GLOB '*[^0-9a-fA-F-]*' THEN lower(CAST("id" AS TEXT)) END AS "uuid",
        CAST("topic" AS TEXT) AS "topic", CAST("key" AS TEXT) AS "key", CAST("payload" AS TEXT) AS "payload",
        ifnull("version", 1) AS "version", nullif(CAST("headers" AS TEXT), 'null') AS "headers",
        CAST(round((julianday(ifnull("created_at", 'now')) - 2440587.5) * 86400000) AS INTEGER) AS "created_at",
        CAST(round((julianday(ifnull("due_at", 'now')) - 2440587.5) * 86400000) AS INTEGER) AS "due_at",
        CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) AS "now"
    FROM "my_outbox_row");

-- The newest row shows what the old programs write, even if all rows are sent. Some loops remove the payload of a sent row.
SELECT 1 WHERE json_extract('{}', coalesce(
    (SELECT printf('row %s cannot become a message: %s; adapt the script, or correct or delete the row', ifnull("id", "place"), "fault")
        FROM "my_outbox_message"
        WHERE ("is_unsent" OR "place" = (SELECT max("place") FROM "my_outbox_row") AND "payload" IS NOT NULL) AND "fault" IS NOT NULL),
    (SELECT 'several unsent rows have the id ' || "uuid" || '; map the id to NULL, which gives each message a new one'
        FROM "my_outbox_message" WHERE "is_unsent" AND "uuid" IS NOT NULL GROUP BY "uuid" HAVING count(*) > 1),
    '$.accepted'));

-- Messages are delivered in the order of their due times. Those are counted back from the oldest row, so newer messages come later.
INSERT INTO "outbox" ("id", "topic", "key", "payload", "version", "headers", "created_at", "available_at")
SELECT ifnull("uuid", lower(printf('%s-%s-4%.3s-8%.3s-%s',
        hex(randomblob(4)), hex(randomblob(2)), hex(randomblob(2)), hex(randomblob(2)), hex(randomblob(6))))),
    "topic", "key", "payload", "version", "headers", "created_at",
    CASE WHEN "due_at" > "now" THEN "due_at" ELSE min(min("created_at") OVER (), "now") - row_number() OVER (
        ORDER BY CASE typeof("id") WHEN 'integer' THEN "id" END DESC, "created_at" DESC, "place" DESC) END
FROM "my_outbox_message" WHERE "is_unsent";

UPDATE "my_outbox" SET published_at = (SELECT "mark" FROM "my_outbox_row" WHERE "place" = "my_outbox".rowid)
WHERE rowid IN (SELECT "place" FROM "my_outbox_row" WHERE "is_unsent");

-- A row that cannot become a message stays unsent. If another message has the row's id, the row gets a new one.
CREATE TRIGGER "my_outbox_handed_over" AFTER INSERT ON "my_outbox"
BEGIN
    INSERT INTO "outbox" ("id", "topic", "key", "payload", "version", "headers", "created_at", "available_at")
    SELECT CASE WHEN "uuid" IS NOT NULL AND NOT EXISTS (SELECT 1 FROM "outbox" AS taken WHERE taken."id" = m."uuid") THEN "uuid"
        ELSE lower(printf('%s-%s-4%.3s-8%.3s-%s',
            hex(randomblob(4)), hex(randomblob(2)), hex(randomblob(2)), hex(randomblob(2)), hex(randomblob(6)))) END,
        "topic", "key", "payload", "version", "headers", "created_at", max("due_at", "now")
    FROM "my_outbox_message" AS m WHERE "place" = NEW.rowid AND "is_unsent" AND "fault" IS NULL;
    UPDATE "my_outbox" SET published_at = (SELECT "mark" FROM "my_outbox_row" WHERE "place" = NEW.rowid)
    WHERE rowid = NEW.rowid AND changes() > 0;
END;

-- SQLite checks a trigger when it compiles an INSERT that could fire it. This one inserts nothing.
INSERT INTO "my_outbox" (published_at) SELECT NULL WHERE 0;

-- When no old program is left, run the whole script again with the statements below. It fails before them if a row cannot be moved.
-- DROP TABLE "my_outbox";
-- DROP VIEW "my_outbox_message";
-- DROP VIEW "my_outbox_row";
