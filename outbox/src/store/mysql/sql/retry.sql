-- name: select
-- Returns those of the listed rows that would be retried.
SELECT o.id FROM {{rows_by_id(?1, asked)}}
WHERE {{is_in_backoff}};

-- name: end_backoff
-- In a lane, the due time is the row's position, and the backoff is in `retry_at`.
UPDATE {{rows_by_id(?1, asked)}}
SET o.available_at = IF(o.lane = 0, UTC_TIMESTAMP(6), o.available_at), o.retry_at = IF(o.lane = 0, o.retry_at, UTC_TIMESTAMP(6))
WHERE {{is_in_backoff}};
