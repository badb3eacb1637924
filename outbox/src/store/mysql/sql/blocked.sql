-- name: first
-- Binds `[[topic, subscriber, lane, blocked_key], ...]`, a limit, and `[[version, sealed], ...]`. Returns the first message of each
-- variant in each of these keys' queues, with the number of pending rows. A correlated count cannot have a limit, so it runs only if
-- there is no row beyond the limit. The last LIMIT makes the server store the derived table, instead of repeating its subqueries.
SELECT o.topic, o.subscriber, o.blocked_key, o.id, o.state = 'dead', {{micros(o.available_at)}}, o.seq, first.waiting
FROM (
    SELECT IFNULL(
            (SELECT o.id FROM {{rows_of_variant('dead')}} ORDER BY {{index_order}} LIMIT 1),
            (SELECT o.id FROM {{rows_of_variant('pending')}} ORDER BY {{index_order}} LIMIT 1)) AS id,
        CAST(IF((SELECT o.seq FROM {{rows_of_variant('pending')}} LIMIT 1 OFFSET ?2) IS NULL,
            (SELECT COUNT(*) FROM {{rows_of_variant('pending')}}), ?2) AS SIGNED) AS waiting
    FROM {{listed_places}} AS place
    STRAIGHT_JOIN JSON_TABLE(?3, '$[*]' COLUMNS (version INT PATH '$[0]', sealed INT PATH '$[1]')) AS variant
    LIMIT 4000000000) AS first
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = first.id;
