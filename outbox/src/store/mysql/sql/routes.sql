-- name: next
-- Returns the route after the given one: the next version of its topic, or else the first route of the next topic.
(SELECT topic, version FROM `outbox` FORCE INDEX (phase)
    WHERE topic = CONVERT(CONVERT(?1 USING utf8mb4) USING ascii) COLLATE ascii_bin AND version > ?2
        ORDER BY topic, version LIMIT 1)
UNION ALL
(SELECT topic, version FROM `outbox` FORCE INDEX (phase)
    WHERE topic > CONVERT(CONVERT(?1 USING utf8mb4) USING ascii) COLLATE ascii_bin ORDER BY topic, version
        LIMIT 1)
LIMIT 1;
