-- The parts that several statements share. `store/sql.rs` explains how a statement refers to them.

-- name: dead_letter_filter
-- Whether a dead letter matches a `Filter`, which takes the first eight parameters.
o.died_at >= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?7 MICROSECOND), '1970-01-01')
    AND o.died_at <= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?6 MICROSECOND), '9999-12-31')
    AND (?1 IS NULL OR o.topic = {{ascii(?1)}}
        OR (o.topic = {{ascii(?2)}} AND o.subscriber = {{ascii(?3)}}))
    AND (NOT ?8 OR o.erased_at IS NULL)
    AND (?4 IS NULL OR o.`key` = ?4)
    AND (?5 IS NULL OR INSTR(
        JSON_UNQUOTE(JSON_EXTRACT(o.errors,
            CONCAT('$[', GREATEST(JSON_LENGTH(o.errors) - 1, 0), '].text'))) COLLATE utf8mb4_bin,
        ?5) > 0);

-- name: bytes
-- The size that counts towards a claim's limit in bytes.
CAST(LENGTH(payload) + IFNULL(LENGTH(headers), 0) AS SIGNED);

-- name: claimed_columns
-- The stored columns of `Claimed`.
o.id, o.`key`, o.payload, o.headers, o.attempts, {{micros(o.created_at)}}, {{micros(o.available_at)}},
    o.message_id, {{micros(o.expires_from)}}, o.expires_after_ms, o.on_expiry, o.dedup_window_ms,
    IF(o.attempts > 0, JSON_UNQUOTE(JSON_EXTRACT(o.errors, CONCAT('$[', GREATEST(JSON_LENGTH(o.errors) - 1, 0), ']'))), NULL);

-- name: locked_row
-- The fields of `Locked` in `by_text/copies.rs`.
CAST(JSON_ARRAY(LOWER(HEX(o.id)), o.state, o.lane, LOWER(HEX(o.message_id)), o.copies, o.attempts, o.unsettled, LOWER(HEX(o.follows)),
    o.late_replacements) AS CHAR);

-- name: message_row_columns
-- The columns of `MessageRow`.
o.id, o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share, o.`key`, o.dedup_key, o.state, o.attempts,
    o.redrives, o.errors, {{micros(o.created_at)}}, {{micros(o.available_at)}}, {{micros(o.leased_until)}},
    {{micros(o.settled_at)}}, {{micros(o.retry_at)}}, o.claimed_by,
    o.message_id, o.erased_at IS NOT NULL, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)), o.source, o.source_id;

-- name: aged_errors
-- For the test kit: the row's errors, with their times moved back by the first parameter.
JSON_REPLACE(errors, '$[0].at', CAST(GREATEST(JSON_EXTRACT(errors, '$[0].at') - ?1 DIV 1000, 0) AS SIGNED),
    '$[1].at', CAST(GREATEST(JSON_EXTRACT(errors, '$[1].at') - ?1 DIV 1000, 0) AS SIGNED), '$[2].at',
    CAST(GREATEST(JSON_EXTRACT(errors, '$[2].at') - ?1 DIV 1000, 0) AS SIGNED), '$[3].at',
    CAST(GREATEST(JSON_EXTRACT(errors, '$[3].at') - ?1 DIV 1000, 0) AS SIGNED), '$[4].at',
    CAST(GREATEST(JSON_EXTRACT(errors, '$[4].at') - ?1 DIV 1000, 0) AS SIGNED), '$[5].at',
    CAST(GREATEST(JSON_EXTRACT(errors, '$[5].at') - ?1 DIV 1000, 0) AS SIGNED), '$[6].at',
    CAST(GREATEST(JSON_EXTRACT(errors, '$[6].at') - ?1 DIV 1000, 0) AS SIGNED), '$[7].at',
    CAST(GREATEST(JSON_EXTRACT(errors, '$[7].at') - ?1 DIV 1000, 0) AS SIGNED), '$[8].at',
    CAST(GREATEST(JSON_EXTRACT(errors, '$[8].at') - ?1 DIV 1000, 0) AS SIGNED), '$[9].at',
    CAST(GREATEST(JSON_EXTRACT(errors, '$[9].at') - ?1 DIV 1000, 0) AS SIGNED));

-- name: ends_with_postponement
-- Whether the last entry of the errors <<1>> records a postponement.
(JSON_EXTRACT(<<1>>, CONCAT('$[', GREATEST(JSON_LENGTH(<<1>>) - 1, 0), '].postponed')) IS NOT NULL);

-- name: append_error
-- The row's errors with a new entry for attempt <<1>>, whose text is <<2>>. Only the last ten are kept.
JSON_ARRAY_APPEND(
    JSON_REMOVE(o.errors, IF(JSON_LENGTH(o.errors) >= 10, '$[0]', '$[10]')), '$',
    JSON_OBJECT('attempt', <<1>>, 'at',
        TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) DIV 1000, 'text', <<2>>));

-- name: without_detail_path
-- The path of the field `without_detail` in the entry that `append_error` adds. If its value <<1>> is NULL, the path matches no entry.
CONCAT('$[', IF(<<1>> IS NULL, 1000, JSON_LENGTH(o.errors) - (JSON_LENGTH(o.errors) >= 10)), '].without_detail');

-- name: lock_in_held_lane
-- Locks the listed rows and their lanes, if the rows are still in their places and the relay holds the lanes. Binds a JSON array of
-- `[id, lane, blocked_key, 1 for a copy]`, the subscriber of the copies, and the relay.
FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]', lane INT PATH '$[1]', blocked_key BIGINT PATH '$[2]',
    is_copy INT PATH '$[3]')) AS listed
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(listed.id)
STRAIGHT_JOIN `outbox_lanes` AS l FORCE INDEX (PRIMARY) ON l.topic = o.topic AND l.subscriber = o.subscriber AND l.lane = o.lane
WHERE IF(listed.is_copy, o.subscriber = ?, o.subscriber = '')
    AND o.lane = listed.lane AND o.blocked_key = listed.blocked_key AND o.state = 'pending' AND o.unsettled = 0
    AND l.holder = ? AND l.held_until > UTC_TIMESTAMP(6)
FOR UPDATE /*!80001 OF l, o */ <<unless_locked>>;

-- name: route_index
-- Begins a scan that `lock_first_pending` ends. The conditions between them must select the pending rows of one route.
/*M! (SELECT o.id, o.phase_at, o.seq, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share FROM */
    `outbox` AS o FORCE INDEX (route);

-- name: lock_first_pending
-- Binds a limit, and locks the first rows of the scan that are not locked yet.
--
-- A locking scan ends only at an index entry that is not deleted. While a snapshot is open, as during a dump, it would run on through the
-- deleted entries of the next phase, and MariaDB reads three pages for each. So MariaDB gets a derived table. It merges that table, but
-- still reads it without locks, and such a scan ends with its range. The limit applies after the lock, so competing relays get different
-- rows. The row may have changed in between, and is compared through expressions, which do not affect the plan.
/*M! ) AS due
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = due.id
WHERE o.phase = 'pending' AND o.phase_at + INTERVAL 0 SECOND = due.phase_at AND CONCAT(o.subscriber) = due.subscriber
    AND (o.lane + 0, o.blocked_key + 0, o.version + 0, o.sealed + 0, o.share + 0)
        = (due.lane, due.blocked_key, due.version, due.sealed, due.share)
ORDER BY due.phase_at, due.seq, due.id */
/*!80001 ORDER BY o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share, o.phase, o.phase_at, o.seq, o.id */
LIMIT ?
FOR UPDATE SKIP LOCKED;

-- name: listed_places
-- A table of the JSON array of `[topic, subscriber, lane, blocked_key, hex_keys]` in ?1.
(SELECT {{ascii(listed.topic)}} AS topic,
        {{ascii(listed.subscriber)}} AS subscriber, listed.lane, listed.blocked_key, CAST(listed.hex_keys AS BINARY) AS hex_keys
    FROM JSON_TABLE(?1, '$[*]' COLUMNS (topic VARCHAR(255) PATH '$[0]', subscriber VARCHAR(255) PATH '$[1]',
        lane INT PATH '$[2]', blocked_key BIGINT PATH '$[3]', hex_keys LONGTEXT PATH '$[4]')) AS listed);

-- name: listed_routes
-- Binds a JSON array of routes, and makes it a table.
(SELECT listed.n, {{ascii(listed.topic)}} AS topic,
        {{ascii(listed.subscriber)}} AS subscriber, listed.lane, listed.blocked_key, listed.version, listed.sealed, listed.share
    FROM JSON_TABLE(?, '$[*]' COLUMNS (n FOR ORDINALITY, topic VARCHAR(255) PATH '$[0]', subscriber VARCHAR(255) PATH '$[1]',
        lane INT PATH '$[2]', blocked_key BIGINT PATH '$[3]', version INT PATH '$[4]',
        sealed INT PATH '$[5]', share INT PATH '$[6]')) AS listed);

-- name: listed_lanes
-- Binds a JSON array of `[topic, subscriber, lane]`, and makes it a table.
(SELECT listed.n, {{ascii(listed.topic)}} AS topic, {{ascii(listed.subscriber)}} AS subscriber, listed.lane
    FROM JSON_TABLE(?, '$[*]' COLUMNS (n FOR ORDINALITY, topic VARCHAR(255) PATH '$[0]', subscriber VARCHAR(255) PATH '$[1]',
        lane INT PATH '$[2]')) AS listed);

-- name: rows_of_leases
-- Binds a JSON array of `[id, token]` as `lease`, and joins the rows with those ids as `o`. It does not compare the tokens.
JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]')) AS lease
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(lease.id);

-- name: rows_by_id
-- Names the JSON array of ids in parameter <<1>> as <<2>>, and joins their rows as `o`.
JSON_TABLE(<<1>>, '$[*]' COLUMNS (id CHAR(32) PATH '$')) AS <<2>>
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(<<2>>.id);

-- name: in_bound_route
-- The row is in the route that ?1 to ?7 give.
o.topic = ?1 AND o.subscriber = ?2 AND o.lane = ?3 AND o.blocked_key = ?4 AND o.version = ?5 AND o.sealed = ?6 AND o.share = ?7;

-- name: route_of
-- The route columns of <<1>>.
<<1>>.topic, <<1>>.subscriber, <<1>>.lane, <<1>>.blocked_key, <<1>>.version, <<1>>.sealed, <<1>>.share;

-- name: route_is
-- Compares the row's route with <<2>> to <<8>>, where <<1>> is `<` or `>`. MySQL does not use an index for such a comparison of row
-- values, so it is spelled out. It becomes seven ranges, which are read in the order of the index.
(o.topic <<1>> {{ascii(<<2>>)}} OR o.topic = {{ascii(<<2>>)}} AND (
    o.subscriber <<1>> {{ascii(<<3>>)}} OR o.subscriber = {{ascii(<<3>>)}} AND (
        o.lane <<1>> <<4>> OR o.lane = <<4>> AND (
            o.blocked_key <<1>> <<5>> OR o.blocked_key = <<5>> AND (
                o.version <<1>> <<6>> OR o.version = <<6>> AND (
                    o.sealed <<1>> <<7>> OR o.sealed = <<7>> AND o.share <<1>> <<8>>))))));

-- name: rows_in_range
-- The rows between the route that ?1 to ?7 give, and the route that ?8 to ?14 give. See `portable/ranges.rs`.
`outbox` AS o FORCE INDEX (route)
WHERE {{route_is(>, ?1, ?2, ?3, ?4, ?5, ?6, ?7)}} AND {{route_is(<, ?8, ?9, ?10, ?11, ?12, ?13, ?14)}};

-- name: count_in_range
-- Counts the rows that meet the condition <<1>>, up to ?15. Without the inner cast, MySQL 8.0.21 compares the numbers as text.
CAST(LEAST(COUNT(IF(<<1>>, 1, NULL)), CAST(?15 AS UNSIGNED)) AS SIGNED);

-- name: leased_rows_of
-- The rows in the phase `leased` of the route <<1>>.
`outbox` AS o FORCE INDEX (route)
WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = ({{route_of(<<1>>)}}) AND o.phase = 'leased';

-- name: last_error
-- The field <<1>> of the row's last error.
JSON_UNQUOTE(JSON_EXTRACT(o.errors, CONCAT('$[', GREATEST(JSON_LENGTH(o.errors) - 1, 0), '].<<1>>')));

-- name: retry_columns
-- The columns that `retry_summary` needs.
o.id, o.attempts, o.created_at, CAST({{last_error(at)}} AS SIGNED) AS at, {{last_error(text)}} AS text,
    {{last_error(without_detail)}} AS without_detail,
    CAST(JSON_UNQUOTE(JSON_EXTRACT(o.errors, CONCAT('$[', GREATEST(JSON_LENGTH(o.errors) - o.attempts, 0), '].at'))) AS SIGNED) AS since,
    {{ends_with_postponement(o.errors)}} AS is_postponed;

-- name: retry_summary
-- The columns of `FailingCount`, over the rows `f`. Each error is prefixed with its time, so that MAX finds the latest.
COUNT(*), MIN(f.since), MAX(f.at), SUBSTRING(MAX(CONCAT(LPAD(f.at, 20, '0'), f.text)), 21),
    UNHEX(SUBSTRING(MAX(CONCAT(LPAD(IFNULL(f.at, 0), 20, '0'), HEX(f.id))), 21)),
    f.is_postponed, TIMESTAMPDIFF(MICROSECOND, MIN(f.created_at), UTC_TIMESTAMP(6)),
    SUBSTRING(MAX(CONCAT(LPAD(f.at, 20, '0'), IFNULL(f.without_detail, f.text))), 21);

-- name: rows_of_variant
-- The rows in the phase <<1>> of `variant`, in the key's queue `place`.
`outbox` AS o FORCE INDEX (route)
WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (place.topic, place.subscriber, place.lane, place.blocked_key)
    AND (o.version, o.sealed, o.share, o.phase) = (variant.version, variant.sealed, 0, <<1>>);

-- name: is_due_in_route
-- Binds a route, a cutoff and a watermark.
(o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share) = (?, ?, ?, ?, ?, ?, ?) AND o.phase = 'pending'
    AND o.phase_at <= LEAST(UTC_TIMESTAMP(6),
        IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND), UTC_TIMESTAMP(6)))
    AND o.phase_at >= IFNULL((TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ? MICROSECOND), '1970-01-01');

-- name: index_order
-- The order of the index `route` within one route and phase. See `probe` in `claim.sql` for the columns in the comment.
/*!80001 o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share, o.phase, */ o.phase_at, o.seq, o.id;

-- name: lane_may_have_work
-- Whether lane <<2>> of the queue <<1>> may have an unsettled row or a blocked key. The phase follows the route in the index, so an
-- exact answer would read all retained rows. There is no work if the first row is settled, and the last row has the same route.
(SELECT IF(o.blocked_key = 0 AND o.phase IN ('delivered', 'dead'), o.version * 64 + o.sealed * 32 + o.share, -1)
    FROM `outbox` AS o FORCE INDEX (route) WHERE (o.topic, o.subscriber, o.lane) = (<<1>>.topic, <<1>>.subscriber, <<2>>)
    ORDER BY /*!80001 o.topic, o.subscriber, o.lane, */ o.blocked_key, o.version, o.sealed, o.share, o.phase LIMIT 1)
<> (SELECT IF(o.blocked_key = 0, o.version * 64 + o.sealed * 32 + o.share, -2)
    FROM `outbox` AS o FORCE INDEX (route) WHERE (o.topic, o.subscriber, o.lane) = (<<1>>.topic, <<1>>.subscriber, <<2>>)
    ORDER BY /*!80001 o.topic DESC, o.subscriber DESC, o.lane DESC, */ o.blocked_key DESC, o.version DESC, o.sealed DESC, o.share DESC
    LIMIT 1);

-- name: is_cancellable
-- The row is pending, and was not published since the time ?2. Unless ?3 is true, it must have been due by then, or have been
-- attempted. `settled_at` is the sign of an attempt that was not counted.
o.state = 'pending'
    AND (o.created_at <= TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?2 MICROSECOND OR o.created_at > UTC_TIMESTAMP(6))
    AND (?3 OR o.available_at <= TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?2 MICROSECOND
        OR o.attempts > 0 OR o.settled_at IS NOT NULL);

-- name: is_in_backoff
-- The row has failed and waits for a retry, and no relay has tried it or put it off since the time ?2. A redriven row has no attempts,
-- so `settled_at` shows that it was tried again. A row of an ordered topic that has no lane yet must keep its position.
o.state = 'pending' AND o.unsettled = 0
    AND IF(o.lane > 0, o.retry_at > UTC_TIMESTAMP(6),
        o.available_at > UTC_TIMESTAMP(6) AND o.topic NOT IN (SELECT t.topic FROM `outbox_topics` AS t WHERE t.ordered))
    AND (o.attempts > 0 OR o.settled_at IS NOT NULL AND JSON_LENGTH(o.errors) > 0)
    AND NOT {{ends_with_postponement(o.errors)}}
    AND (o.settled_at > TIMESTAMP'1970-01-01 00:00:00' + INTERVAL ?2 MICROSECOND
        OR IF({{last_error(at)}} REGEXP '^[0-9]{1,15}$', CAST({{last_error(at)}} AS SIGNED), 0) * 1000 > ?2) IS NOT TRUE;

-- name: has_subscribers
-- Binds a topic and a subscriber. Whether that queue holds published messages, and their topic has subscribers. It takes no locks.
EXISTS (SELECT 1 FROM `outbox_subscribers` WHERE topic = ? AND ? = '');

-- name: is_stub_of_replace
-- The delivered row keeps a key from `replace` for its subscribers' copies. Only `forget` deletes it, because it looks for those.
(o.late_replacements >= 1000 AND o.remembered_until IS NOT NULL AND o.dedup_key IS NOT NULL);

-- name: is_paused
-- Whether the queue with topic <<1>> and subscriber <<2>> is paused.
EXISTS (SELECT 1 FROM `outbox_pauses` AS pause WHERE pause.topic IN (<<1>>, '*') AND pause.subscriber IN (<<2>>, ''));

-- name: ascii
-- Converts text so that it can be compared with a topic or a subscriber.
CONVERT(CONVERT(<<1>> USING utf8mb4) USING ascii) COLLATE ascii_bin;

-- name: micros
-- Converts a time to microseconds since 1970.
TIMESTAMPDIFF(MICROSECOND, '1970-01-01', <<1>>);

-- name: has_snapshot_isolation
-- Whether the session has MariaDB's `innodb_snapshot_isolation` on.
--
-- A statement that names an unknown setting fails, and `information_schema` takes longer to answer than a publish. So the version decides:
-- the setting exists in 10.11 since 10.11.8, and in every release since 11.4.2. A conditional comment has no upper limit, so from 11.0 on
-- the second comment turns the first name into the size of a key cache that does not exist, which is 0.
(FALSE /*M!101108 OR @@innodb_snapshot_isolation */ /*M!110000 .key_buffer_size */ /*M!110402 OR @@innodb_snapshot_isolation */);
