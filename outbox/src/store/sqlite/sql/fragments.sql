-- The parts that several statements share. `store/sql.rs` explains how a statement refers to them.

-- name: dead_letter_filter
-- Whether a dead letter matches a `Filter`, which takes the first eight parameters.
(?1 IS NULL OR o.topic = ?1 OR (o.topic, o.subscriber) = (?2, ?3))
    AND (NOT ?8 OR o.erased_at IS NULL) AND (?4 IS NULL OR o.key = ?4)
    AND (?5 IS NULL OR instr(json_extract(o.errors, '$[#-1].text'), ?5) > 0)
    AND (?6 IS NULL OR ifnull(o.settled_at, o.created_at) <= ?6)
    AND (?7 IS NULL OR ifnull(o.settled_at, o.created_at) >= ?7);

-- name: message_row_columns
-- The columns of `MessageRow`.
o.id, o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share, o.key, o.dedup_key, o.state, o.attempts,
    o.redrives, o.errors, o.created_at, o.available_at, o.leased_until, o.settled_at, o.retry_at, o.claimed_by, o.message_id,
    o.erased_at IS NOT NULL, {{now}}, o.source, o.source_id;

-- name: bytes
-- The size that counts towards a claim's limit in bytes.
octet_length(payload) + ifnull(octet_length(headers), 0);

-- name: claimed_columns
-- The stored columns of `Claimed`.
id, key, payload, headers, attempts, created_at, available_at, message_id, expires_from, expires_after_ms, on_expiry,
    dedup_window_ms, iif(attempts > 1, json_extract(errors, '$[#-1]') || '', NULL);

-- name: aged_errors
-- For the test kit: the row's errors, with their times moved back by the first parameter.
json_replace(errors, '$[0].at', max((errors->>'$[0].at') - ?1, 0), '$[1].at',
    max((errors->>'$[1].at') - ?1, 0), '$[2].at', max((errors->>'$[2].at') - ?1, 0), '$[3].at',
    max((errors->>'$[3].at') - ?1, 0), '$[4].at', max((errors->>'$[4].at') - ?1, 0), '$[5].at',
    max((errors->>'$[5].at') - ?1, 0), '$[6].at', max((errors->>'$[6].at') - ?1, 0), '$[7].at',
    max((errors->>'$[7].at') - ?1, 0), '$[8].at', max((errors->>'$[8].at') - ?1, 0), '$[9].at',
    max((errors->>'$[9].at') - ?1, 0));

-- name: ends_with_postponement
-- Whether the last entry of the errors <<1>> records a postponement.
(json_extract(<<1>>, '$[#-1].postponed') IS NOT NULL);

-- name: append_error
-- The row's errors with a new entry for attempt <<1>>, whose text is <<2>>. Only the last ten are kept.
json_insert(
    CASE WHEN json_array_length(errors) >= 10 THEN json_remove(errors, '$[0]') ELSE errors END,
    '$[#]', json_object('attempt', <<1>>, 'at', {{now}}, 'text', <<2>>));

-- name: without_detail_path
-- The path of the field `without_detail` in the last entry of the errors. If its value <<1>> is NULL, the path matches no entry.
iif(<<1>> IS NULL, '$[1000].without_detail', '$[#-1].without_detail');

-- name: variants_outside_lanes
-- A recursive query that lists the variants of the queue ?1, ?2 that have waiting rows in no lane.
variant (parts) AS (
    SELECT json_array(0, 0, 0)
    UNION ALL
    SELECT (SELECT json_array(o.version, o.sealed, o.share) FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (?1, ?2, 0, 0) AND o.state = 'pending' AND o.unsettled = 0
            AND (o.version, o.sealed, o.share) >= (parts->>0, parts->>1, (parts->>2) + 1)
        ORDER BY o.version, o.sealed, o.share LIMIT 1)
    FROM variant WHERE parts IS NOT NULL
);

-- name: in_listed_route
-- The row is in the route `r`.
(o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share)
    = (r.topic, r.subscriber, r.lane, r.blocked_key, r.version, r.sealed, r.share);

-- name: in_asked_lane
-- The row is in the lane `asked`, an element `[topic, subscriber, lane]` of a JSON array.
o.topic = asked.value->>0 AND o.subscriber = asked.value->>1 AND o.lane = asked.value->>2;

-- name: is_cancellable
-- The row is pending, and was not published since the time ?2. Unless ?3 is true, it must have been due by then, or have been
-- attempted. `settled_at` is the sign of an attempt that was not counted.
o.state = 'pending'
    AND (o.created_at <= ?2 OR o.created_at > {{now}})
    AND (?3 OR o.available_at <= ?2
        OR o.attempts > 0 OR o.settled_at IS NOT NULL);

-- name: is_in_backoff
-- The row has failed and waits for a retry, and no relay has tried it or put it off since the time ?2. A redriven row has no attempts,
-- so `settled_at` shows that it was tried again. A row of an ordered topic that has no lane yet must keep its position.
o.state = 'pending' AND o.unsettled = 0
    AND iif(o.lane > 0, o.retry_at > {{now}},
        o.available_at > {{now}} AND o.topic NOT IN (SELECT t.topic FROM "main"."outbox_topics" AS t WHERE t.ordered))
    AND (o.attempts > 0 OR o.settled_at IS NOT NULL AND json_array_length(o.errors) > 0)
    AND NOT {{ends_with_postponement(o.errors)}}
    AND max(ifnull(o.settled_at, 0), ifnull(CAST(json_extract(o.errors, '$[#-1].at') AS INTEGER), 0)) <= ?2;

-- name: is_not_held
-- Subscribers' copies do not hold the dedup key <<2>> of topic <<1>> against a message with the window <<3>>. See `Envelope::has_period`.
(<<3>> IS NULL OR (SELECT sum(held.state <> 'dead') >= max(held.copies)
    FROM "main"."outbox" AS held INDEXED BY "outbox_dedup_keys"
    WHERE held.topic = <<1>> AND held.dedup_key = <<2>> AND held.subscriber > '') IS NOT 1);

-- name: has_subscribers
-- Whether the queue with topic <<1>> and subscriber <<2>> holds published messages, and their topic has subscribers.
(<<2>> = '' AND EXISTS (SELECT 1 FROM "main"."outbox_subscribers" AS s WHERE s.topic = <<1>>));

-- name: has_unsettled
-- Whether the queue with topic <<1>> and subscriber <<2>> has a waiting or claimed row that meets the condition <<3>>.
(EXISTS (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
        WHERE o.topic = <<1>> AND o.subscriber = <<2>> AND <<3>> AND o.state = 'pending' AND o.unsettled = 0)
    OR EXISTS (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_leases"
        WHERE o.topic = <<1>> AND o.subscriber = <<2>> AND <<3>> AND o.unsettled > 0));

-- name: has_undelivered
-- Whether that queue has any such row, or a dead letter in a lane.
({{has_unsettled(<<1>>, <<2>>, true)}}
    OR EXISTS (SELECT 1 FROM "main"."outbox" AS o INDEXED BY "outbox_dead_routes"
        WHERE o.topic = <<1>> AND o.subscriber = <<2>> AND o.lane > 0 AND o.state = 'dead'));

-- name: is_stub_of_replace
-- The delivered row keeps a key from `replace` for its subscribers' copies. Only `forget` deletes it, because it looks for those.
(o.late_replacements >= 1000 AND o.remembered_until IS NOT NULL AND o.dedup_key IS NOT NULL);

-- name: is_paused
-- Whether the queue with topic <<1>> and subscriber <<2>> is paused.
EXISTS (SELECT 1 FROM "main"."outbox_pauses" AS pause WHERE pause.topic IN (<<1>>, '*') AND +pause.subscriber IN ('', <<2>>));

-- name: now
-- The current time in milliseconds since 1970, in a form that every version of SQLite supports.
CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER);
