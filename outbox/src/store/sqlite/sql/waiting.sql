-- name: page
-- Continues `walk`. Merges the next ?6 waiting rows of each route. ?2 is a subscriber, or empty for the whole topic, and ?3 to ?5 are
-- the cursor. The index has no `seq`.
SELECT next.available_at, 0, next.id
FROM waiting CROSS JOIN "main"."outbox" AS r NOT INDEXED ON r.rowid = waiting.at
CROSS JOIN "main"."outbox" AS next NOT INDEXED ON next.rowid IN (
    SELECT o.rowid FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
    WHERE {{in_listed_route}} AND o.state = 'pending' AND o.unsettled = 0 AND (o.available_at, o.id) > (?3, ?5)
    ORDER BY o.available_at, o.id
    LIMIT ?6)
WHERE r.topic = ?1 AND ?2 IN ('', r.subscriber)
ORDER BY next.available_at, next.id
LIMIT ?6;

-- name: lock
-- The transaction already has the file's write lock.
SELECT topic, subscriber, lane, key FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" WHERE id = ?1 AND state = 'pending';

-- name: cancel
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" WHERE id = ?1 AND state = 'pending';

-- name: run_now
-- Changes the same columns as a publisher's `reschedule`. A row that is already due keeps its position, and so does a row of an
-- ordered topic that has no lane yet.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET (available_at, leased_until, expires_from) = (
    SELECT at, iif(unsettled > 0, at, NULL), iif(expires_after_ms IS NOT NULL OR instr(headers, 'outbox-expires') > 0, at, NULL)
    FROM (SELECT {{now}} AS at))
WHERE id = ?1 AND state = 'pending' AND lane = 0 AND available_at > {{now}}
    AND topic NOT IN (SELECT t.topic FROM "main"."outbox_topics" AS t WHERE t.ordered);

-- name: retry_now
-- In an ordered topic, the due time is the row's position, so only the backoff of a row that blocks its key can be ended.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET retry_at = {{now}}
WHERE id = ?1 AND state = 'pending' AND retry_at > {{now}};
