-- name: next
-- Returns the routes of the next ?8 rows after the given route.
SELECT {{route_of(o)}} FROM `outbox` AS o FORCE INDEX (route)
WHERE {{route_is(>, ?1, ?2, ?3, ?4, ?5, ?6, ?7)}}
ORDER BY {{route_of(o)}}
LIMIT ?8;

-- name: range_ends
-- Returns the routes of the first row, and of the row after the first ?15. The last column tells them apart.
(SELECT {{route_of(o)}}, FALSE FROM {{rows_in_range}} ORDER BY {{route_of(o)}} LIMIT 1)
UNION ALL
(SELECT {{route_of(o)}}, TRUE FROM {{rows_in_range}} ORDER BY {{route_of(o)}} LIMIT 1 OFFSET ?15);

-- name: list_in_range
-- The count keeps the server from choosing a loose index scan, which is slower for small routes.
SELECT {{route_of(o)}}, COUNT(*) FROM {{rows_in_range}} GROUP BY {{route_of(o)}};

-- name: waits
-- Returns a row if the route has a pending or processing row.
(SELECT 1 FROM `outbox` AS o FORCE INDEX (route)
    WHERE {{in_bound_route}} AND o.phase = 'pending'
    LIMIT 1)
UNION ALL
(SELECT 1 FROM `outbox` AS o FORCE INDEX (route)
    WHERE {{in_bound_route}} AND o.phase = 'leased'
    LIMIT 1);
