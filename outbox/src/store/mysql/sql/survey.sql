-- name: schemas
-- Binds a table name. Returns the schemas that have a table with that name.
SELECT CAST(table_schema AS CHAR) FROM information_schema.tables WHERE table_name = ?1 AND table_type = 'BASE TABLE';

-- name: has_work
-- Binds `[[topic, version], ...]` and `[ordered topic, ...]`. This is one branch of a UNION. It returns the branch's number if a row
-- of these routes is due or has an expired lease, or if a row waits in a lane or a key's queue.
SELECT 'number' FROM DUAL
WHERE (SELECT 1 FROM JSON_TABLE(?1, '$[*]' COLUMNS (topic VARCHAR(255) PATH '$[0]', version INT PATH '$[1]')) AS route
        WHERE (SELECT o.phase_at FROM `outbox` AS o FORCE INDEX (phase)
                WHERE o.topic = CONVERT(CONVERT(route.topic USING utf8mb4) USING ascii) COLLATE ascii_bin
                    AND o.version = route.version AND o.phase = 'pending'
                ORDER BY /*!80001 o.topic, o.version, o.phase, */ o.phase_at LIMIT 1) <= UTC_TIMESTAMP(6)
            OR (SELECT o.phase_at FROM `outbox` AS o FORCE INDEX (phase)
                WHERE o.topic = CONVERT(CONVERT(route.topic USING utf8mb4) USING ascii) COLLATE ascii_bin
                    AND o.version = route.version AND o.phase = 'leased'
                ORDER BY /*!80001 o.topic, o.version, o.phase, */ o.phase_at LIMIT 1) <= UTC_TIMESTAMP(6)
        LIMIT 1) IS NOT NULL
    OR (SELECT 1 FROM JSON_TABLE(?2, '$[*]' COLUMNS (topic VARCHAR(255) PATH '$')) AS in_order
        STRAIGHT_JOIN `outbox` AS o FORCE INDEX (phase)
            ON o.topic > CONVERT(CONVERT(CONCAT(in_order.topic, '/') USING utf8mb4) USING ascii) COLLATE ascii_bin
            AND o.topic < CONVERT(CONVERT(CONCAT(in_order.topic, '0') USING utf8mb4) USING ascii) COLLATE ascii_bin
        WHERE o.phase IN ('pending', 'leased')
        LIMIT 1) IS NOT NULL;
