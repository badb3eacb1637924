-- Creates the trigger that decodes the stored rows of table formats 2 and 6. Migration 9 only updates those rows to themselves, so
-- without this trigger they would stay encoded. `transition_end.sql` drops it again.
--
-- Old versions of SQLite read these definitions too, so they use neither `->>` nor `iif` nor `UPDATE ... FROM`.

INSERT INTO "main"."outbox_settings" ("name", "value")
VALUES ('transition', 'the stored rows are being decoded'), ('unnamed handlers', 'unknown');

-- The rows whose topic has a subscriber, a lane or a key's hash in it, as in 'orders.placed@mailer/07k995a7dc13142baba'.
CREATE VIEW "main"."outbox_old_topics" AS
SELECT row_id, plain AS topic,
    CASE WHEN plain = queue THEN '' WHEN name = '' THEN '(unnamed)' ELSE name END AS subscriber,
    CASE suffix WHEN '' THEN 0 ELSE CAST(substr(suffix, 2, 2) AS INTEGER) + 1 END AS lane,
    -- A hash of 0 is stored as 16, because 0 means that the key is not blocked.
    CASE WHEN length(suffix) < 20 THEN 0 ELSE ifnull(nullif((
        SELECT sum((instr('0123456789abcdef', substr(suffix, 5 + digit.key, 1)) - 1) << (60 - 4 * digit.key))
        FROM json_each('[0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0]') AS digit), 0), 16) END AS blocked_key
FROM (
    SELECT row_id, queue, suffix,
        substr(queue, 1, instr(queue || '@', '@') - 1) AS plain, substr(queue, instr(queue || '@', '@') + 1) AS name
    FROM (
        SELECT rowid AS row_id,
            substr(topic, 1, instr(topic || '/', '/') - 1) AS queue, substr(topic, instr(topic || '/', '/')) AS suffix
        FROM "outbox" WHERE topic GLOB '*[@/]*' AND subscriber = '' AND lane = 0))
WHERE plain <> '' AND plain || name NOT GLOB '*[^a-z0-9._-]*' AND length(queue) <= 255
    AND (suffix = '' OR (substr(suffix, 1, 3) GLOB '/[01][0-9]' AND substr(suffix, 2, 2) < '16' AND (length(suffix) = 3
        OR (length(suffix) = 20 AND substr(suffix, 4, 1) = 'k' AND substr(suffix, 5) NOT GLOB '*[^0-9a-f]*'))));

-- The values of the headers that the old formats reserved. If a header occurs twice, the last one counts.
CREATE VIEW "main"."outbox_old_headers" AS
SELECT rowid AS row_id,
    (SELECT value FROM json_each(headers) AS h WHERE h.key = 'outbox-message-id' AND h.type = 'text' ORDER BY h.id DESC) AS message_id,
    (SELECT value FROM json_each(headers) AS h WHERE h.key = 'outbox-replaces' AND h.type = 'text' ORDER BY h.id DESC) AS replaces,
    (SELECT value FROM json_each(headers) AS h WHERE h.key = 'outbox-expires' AND h.type = 'text' ORDER BY h.id DESC) AS expires
FROM "outbox" WHERE instr(headers, 'outbox-') > 0;

-- The rows with a well-formed expiry, such as '600', '3600+600 delete', '@1767225600+600' or 'never'. All numbers are seconds.
CREATE VIEW "main"."outbox_old_expiries" AS
SELECT row_id, is_absolute, outcome, CAST(round(start * 1000) AS INTEGER) AS start_ms,
    CASE WHEN outcome <> 'deliver' THEN CAST(round(span * 1000 + 0.4999) AS INTEGER) END AS after_ms
FROM (
    SELECT row_id, head GLOB '@*' AS is_absolute, substr(head, 1 + (head GLOB '@*')) AS start,
        CASE WHEN tail = 'never' THEN '0' WHEN tail GLOB '* delete' THEN substr(tail, 1, length(tail) - 7) ELSE tail END AS span,
        CASE WHEN tail = 'never' THEN 'deliver' WHEN tail GLOB '* delete' THEN 'delete' ELSE 'dead' END AS outcome
    FROM (
        SELECT row_id, CASE instr(expires, '+') WHEN 0 THEN '0' ELSE substr(expires, 1, instr(expires, '+') - 1) END AS head,
            substr(expires, instr(expires, '+') + 1) AS tail
        FROM "outbox_old_headers"))
WHERE start GLOB '[0-9]*' AND span GLOB '[0-9]*' AND start || span NOT GLOB '*[^0-9.]*'
    AND start NOT GLOB '*.*.*' AND span NOT GLOB '*.*.*' AND start * 1 < 1e12 AND span * 1 < 1e15;

-- Each statement matches only while there is something to decode, so the trigger also ends under `PRAGMA recursive_triggers`.
CREATE TRIGGER "main"."outbox_decode" AFTER UPDATE OF "headers" ON "outbox"
WHEN new.topic GLOB '*[@/]*' OR new.version BETWEEN 2140010000 AND 2141169999 OR instr(new.headers, 'outbox-') > 0
BEGIN
    UPDATE "outbox"
    SET message_id = (SELECT message_id FROM "outbox_old_headers" WHERE row_id = new.rowid),
        headers = nullif(json_remove(json_remove(headers, '$."outbox-message-id"'), '$."outbox-message-id"'), '{}')
    WHERE rowid = new.rowid AND instr(topic, '@') > 0 AND instr(headers, '"outbox-message-id"') > 0
        AND EXISTS (SELECT 1 FROM "outbox_old_topics" WHERE row_id = new.rowid)
        AND EXISTS (SELECT 1 FROM "outbox_old_headers" AS h WHERE row_id = new.rowid
            AND h.message_id GLOB '????????-????-????-????-????????????' AND h.message_id NOT GLOB '*[^0-9a-f-]*'
            AND length(replace(h.message_id, '-', '')) = 32);

    -- A lane's row had no version tag, so its payload tells whether it is sealed. Its dedup key was not unique within the topic. The
    -- row that blocks a key had its retry time in "leased_until".
    UPDATE "outbox"
    SET (topic, subscriber, lane, blocked_key) = (
            SELECT topic, subscriber, lane, CASE state WHEN 'delivered' THEN 0 ELSE blocked_key END
            FROM "outbox_old_topics" WHERE row_id = new.rowid),
        message_id = CASE WHEN instr(topic, '@') > 0 THEN ifnull(message_id, id) END,
        sealed = sealed OR (instr(topic, '/') > 0 AND substr(payload, 1, 17) = '{"outbox-sealed":'),
        share = CASE instr(topic, '/') WHEN 0 THEN share ELSE 0 END,
        dedup_key = CASE instr(topic, '/') WHEN 0 THEN dedup_key END,
        retry_at = CASE WHEN topic GLOB '*/??k*' AND state = 'pending' AND unsettled = 0 THEN leased_until END,
        leased_until = CASE WHEN topic GLOB '*/??k*' AND state = 'pending' AND unsettled = 0 THEN NULL ELSE leased_until END
    WHERE rowid = new.rowid AND EXISTS (SELECT 1 FROM "outbox_old_topics" WHERE row_id = new.rowid);

    -- A version tag has the digits 214 S TT VVVV: whether the payload is sealed, the tenant's share, and the version.
    UPDATE "outbox"
    SET sealed = version >= 2141000000, share = CASE lane WHEN 0 THEN version / 10000 % 100 ELSE 0 END, version = version % 10000
    WHERE rowid = new.rowid AND version BETWEEN 2140010000 AND 2141169999 AND version / 10000 % 100 <= 16 AND version % 10000 > 0;

    UPDATE "outbox"
    SET late_replacements = max(ifnull(late_replacements, 0),
            (SELECT min(CAST(replaces AS INTEGER), 2000000000) FROM "outbox_old_headers" WHERE row_id = new.rowid)),
        headers = nullif(json_remove(json_remove(headers, '$."outbox-replaces"'), '$."outbox-replaces"'), '{}')
    WHERE rowid = new.rowid AND instr(headers, '"outbox-replaces"') > 0
        AND EXISTS (SELECT 1 FROM "outbox_old_headers" WHERE row_id = new.rowid AND replaces IS NOT NULL);

    UPDATE "outbox"
    SET (expires_from, expires_after_ms, on_expiry) = (
            SELECT ifnull(expires_from, min(available_at,
                    CASE WHEN outcome = 'deliver' THEN NULL
                        WHEN is_absolute THEN max(start_ms, created_at) ELSE created_at + start_ms END)),
                ifnull(expires_after_ms, after_ms), ifnull(on_expiry, outcome)
            FROM "outbox_old_expiries" WHERE row_id = new.rowid),
        headers = nullif(json_remove(json_remove(headers, '$."outbox-expires"'), '$."outbox-expires"'), '{}')
    WHERE rowid = new.rowid AND instr(headers, '"outbox-expires"') > 0
        AND EXISTS (SELECT 1 FROM "outbox_old_expiries" WHERE row_id = new.rowid);
END;
