-- name: page
-- Returns the next ?11 waiting rows of a route. ?8 to ?10 are the cursor. MySQL does not use an index for `>` on row values, so the
-- comparison is spelled out.
SELECT {{micros(o.phase_at)}}, o.seq, o.id FROM `outbox` AS o FORCE INDEX (route)
WHERE o.topic = {{ascii(?1)}} AND o.subscriber = {{ascii(?2)}}
    AND o.lane = ?3 AND o.blocked_key = ?4 AND o.version = ?5 AND o.sealed = ?6 AND o.share = ?7 AND o.phase = 'pending'
    AND (o.phase_at > (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?8 MICROSECOND)
        OR o.phase_at = (TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?8 MICROSECOND) AND (o.seq > ?9 OR o.seq = ?9 AND o.id > ?10))
ORDER BY {{index_order}}
LIMIT ?11;

-- name: page_in_range
-- Like `page`, for all routes of a range together. ?19 is a subscriber, or empty for the whole topic.
SELECT {{micros(o.phase_at)}}, o.seq, o.id FROM {{rows_in_range}}
    AND o.phase = 'pending' AND {{ascii(?19)}} IN ('', CONCAT(o.subscriber))
    AND (o.phase_at, o.seq, o.id) > ((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?15 MICROSECOND), ?16, ?17)
ORDER BY o.phase_at, o.seq, o.id
LIMIT ?18;

-- name: lock
SELECT topic, subscriber, lane, `key` FROM `outbox` WHERE id = ?1 AND state = 'pending' FOR UPDATE;

-- name: cancel
DELETE FROM `outbox` WHERE id = ?1 AND state = 'pending';

-- name: run_now
-- Changes the same columns as a publisher's `reschedule`. A row that is already due keeps its position, and so does a row of an
-- ordered topic that has no lane yet.
UPDATE `outbox`
SET available_at = UTC_TIMESTAMP(6), leased_until = IF(unsettled > 0, UTC_TIMESTAMP(6), NULL),
    expires_from = IF(expires_after_ms IS NOT NULL OR INSTR(headers, 'outbox-expires') > 0, UTC_TIMESTAMP(6), NULL)
WHERE id = ?1 AND state = 'pending' AND lane = 0 AND available_at > UTC_TIMESTAMP(6)
    AND topic NOT IN (SELECT t.topic FROM `outbox_topics` AS t WHERE t.ordered);

-- name: retry_now
-- In an ordered topic, the due time is the row's position, so only the backoff of a row that blocks its key can be ended.
UPDATE `outbox` SET retry_at = UTC_TIMESTAMP(6) WHERE id = ?1 AND state = 'pending' AND retry_at > UTC_TIMESTAMP(6);
