-- name: stats
-- Covers one route. Every count uses an index and stops at the limit. Unsettled rows, with or without a live lease, are few:
-- those in flight, and the messages that have replaced them.
SELECT COUNT(IF(kind = 'due', 1, NULL)), COUNT(IF(kind = 'released', 1, NULL)), COUNT(IF(kind = 'scheduled', 1, NULL)),
    COUNT(IF(kind = 'processing', 1, NULL)), COUNT(IF(kind = 'processing' AND at <= UTC_TIMESTAMP(6), 1, NULL)),
    COUNT(IF(kind = 'delivered', 1, NULL)), COUNT(IF(kind = 'dead', 1, NULL)),
    TIMESTAMPDIFF(MICROSECOND, MIN(IF(kind = 'due', at, NULL)), UTC_TIMESTAMP(6)),
    TIMESTAMPDIFF(MICROSECOND, MIN(IF(kind = 'released', at, NULL)), UTC_TIMESTAMP(6)),
    COUNT(IF(kind = 'due' AND at <= UTC_TIMESTAMP(6) - INTERVAL 1 MINUTE, 1, NULL)),
    COUNT(IF(kind = 'due' AND at <= UTC_TIMESTAMP(6) - INTERVAL 10 MINUTE, 1, NULL)),
    COUNT(IF(kind = 'due' AND at <= UTC_TIMESTAMP(6) - INTERVAL 1 HOUR, 1, NULL))
FROM (
    (SELECT 'due' AS kind, o.phase_at AS at FROM `outbox` AS o FORCE INDEX (route)
        WHERE {{in_bound_route}} AND o.phase = 'pending' AND o.phase_at <= UTC_TIMESTAMP(6)
        ORDER BY o.phase_at LIMIT ?8)
    UNION ALL
    (SELECT 'scheduled', NULL FROM `outbox` AS o FORCE INDEX (route)
        WHERE {{in_bound_route}} AND o.phase = 'pending' AND o.phase_at > UTC_TIMESTAMP(6) LIMIT ?8)
    UNION ALL
    (SELECT IF(o.available_at > UTC_TIMESTAMP(6), 'scheduled', 'released'), o.available_at FROM `outbox` AS o FORCE INDEX (route)
        WHERE {{in_bound_route}} AND o.phase = 'leased' AND o.state = 'pending' LIMIT ?8)
    UNION ALL
    (SELECT 'processing', o.phase_at FROM `outbox` AS o FORCE INDEX (route)
        WHERE {{in_bound_route}} AND o.phase = 'leased' AND o.state = 'processing' LIMIT ?8)
    UNION ALL
    (SELECT 'delivered', NULL FROM `outbox` AS o FORCE INDEX (route)
        WHERE {{in_bound_route}} AND o.phase = 'delivered' LIMIT ?8)
    UNION ALL
    (SELECT 'dead', NULL FROM `outbox` AS o FORCE INDEX (route)
        WHERE {{in_bound_route}} AND o.phase = 'dead' LIMIT ?8)
) AS counted;

-- name: stats_in_range
-- Like `stats`, for each route of a range, and without a limit. The inner query reads only the index, and does little for each entry.
SELECT {{route_of(g)}},
    MAX(IF(g.phase = 'pending', g.due, 0)),
    MAX(IF(g.phase = 'leased',
        (SELECT COUNT(*) FROM {{leased_rows_of(g)}} AND o.state = 'pending' AND o.available_at <= UTC_TIMESTAMP(6)), 0)),
    MAX(IF(g.phase = 'pending', g.n - g.due, 0)) + MAX(IF(g.phase = 'leased',
        (SELECT COUNT(*) FROM {{leased_rows_of(g)}} AND o.state = 'pending' AND o.available_at > UTC_TIMESTAMP(6)), 0)),
    MAX(IF(g.phase = 'leased', (SELECT COUNT(*) FROM {{leased_rows_of(g)}} AND o.state = 'processing'), 0)),
    MAX(IF(g.phase = 'leased',
        (SELECT COUNT(*) FROM {{leased_rows_of(g)}} AND o.state = 'processing' AND o.phase_at <= UTC_TIMESTAMP(6)), 0)),
    MAX(IF(g.phase = 'delivered', g.n, 0)), MAX(IF(g.phase = 'dead', g.n, 0)),
    MAX(IF(g.phase = 'pending' AND g.due > 0, TIMESTAMPDIFF(MICROSECOND, g.first_at, UTC_TIMESTAMP(6)), NULL)),
    MAX(IF(g.phase = 'leased',
        (SELECT TIMESTAMPDIFF(MICROSECOND, MIN(o.available_at), UTC_TIMESTAMP(6)) FROM {{leased_rows_of(g)}}
            AND o.state = 'pending' AND o.available_at <= UTC_TIMESTAMP(6)), NULL)),
    MAX(IF(g.phase = 'pending', g.for_minute, 0)), MAX(IF(g.phase = 'pending', g.for_ten_minutes, 0)),
    MAX(IF(g.phase = 'pending', g.for_hour, 0))
FROM (
    SELECT {{route_of(o)}}, o.phase, COUNT(*) AS n, MIN(o.phase_at) AS first_at, COUNT(o.phase_at <= UTC_TIMESTAMP(6) OR NULL) AS due,
        COUNT(o.phase_at <= UTC_TIMESTAMP(6) - INTERVAL 1 MINUTE OR NULL) AS for_minute,
        COUNT(o.phase_at <= UTC_TIMESTAMP(6) - INTERVAL 10 MINUTE OR NULL) AS for_ten_minutes,
        COUNT(o.phase_at <= UTC_TIMESTAMP(6) - INTERVAL 1 HOUR OR NULL) AS for_hour
    FROM {{rows_in_range}}
    GROUP BY {{route_of(o)}}, o.phase) AS g
GROUP BY {{route_of(g)}};

-- name: failing
-- Summarizes the messages of one route that wait for a retry, and separately those that are postponed. Backoffs are short, so these
-- messages are among the next rows to become due. The first message of a blocked key has its retry time in `retry_at` instead.
SELECT {{retry_summary}}
FROM (
    SELECT {{retry_columns}}
    FROM (
        (SELECT o.id FROM `outbox` AS o FORCE INDEX (route)
            WHERE {{in_bound_route}} AND o.phase = 'pending' AND o.phase_at > UTC_TIMESTAMP(6) ORDER BY o.phase_at LIMIT ?8)
        UNION
        (SELECT o.id FROM `outbox` AS o FORCE INDEX (route)
            WHERE {{in_bound_route}} AND o.phase = 'pending' AND ?4 <> 0 ORDER BY o.phase_at, o.seq, o.id LIMIT 1)) AS next
    STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = next.id
    WHERE o.available_at > UTC_TIMESTAMP(6) OR o.retry_at > UTC_TIMESTAMP(6)) AS f
WHERE f.attempts > 0 OR f.is_postponed
GROUP BY f.is_postponed;

-- name: failing_in_range
-- Like `failing`, for each route of a range. MIN finds a key's first row, as a text that ends with the row's id.
SELECT {{route_of(f)}}, {{retry_summary}}
FROM (
    SELECT {{route_of(o)}}, {{retry_columns}}
    FROM (
        SELECT o.id FROM {{rows_in_range}} AND o.phase = 'pending' AND o.phase_at > UTC_TIMESTAMP(6)
        UNION
        SELECT UNHEX(RIGHT(MIN(IF(o.phase = 'pending' AND o.blocked_key <> 0,
            CONCAT(o.phase_at, LPAD(o.seq, 20, '0'), HEX(o.id)), NULL)), 32))
        FROM {{rows_in_range}} GROUP BY {{route_of(o)}}) AS next
    STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = next.id
    WHERE o.available_at > UTC_TIMESTAMP(6) OR o.retry_at > UTC_TIMESTAMP(6)) AS f
WHERE f.attempts > 0 OR f.is_postponed
GROUP BY {{route_of(f)}}, f.is_postponed;
