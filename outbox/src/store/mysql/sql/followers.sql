-- name: describe
-- Returns each follower, and whether the earlier message is in flight. An expired lease counts as in flight until the reclaim of the same
-- route has deleted the row, because a lease cannot be renewed while its handler has locked the row.
SELECT o.id, (SELECT earlier.state = 'processing' AND (earlier.leased_until > UTC_TIMESTAMP(6)
            OR (earlier.subscriber, earlier.version, earlier.sealed, earlier.share) = (o.subscriber, o.version, o.sealed, o.share))
        FROM `outbox` AS earlier FORCE INDEX (PRIMARY) WHERE earlier.id = o.follows)
FROM {{rows_by_id(?1, asked)}}
WHERE o.follows IS NOT NULL;

-- name: put_off
UPDATE {{rows_by_id(?1, asked)}}
SET o.leased_until = UTC_TIMESTAMP(6)
    + INTERVAL LEAST(GREATEST(TIMESTAMPDIFF(MICROSECOND, o.created_at, UTC_TIMESTAMP(6)), 50000), 1000000) MICROSECOND
WHERE o.state = 'pending' AND o.unsettled > 0;
