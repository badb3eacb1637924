-- name: select
-- Returns those of the listed rows that would be cancelled, and whether each blocks its key.
SELECT o.id, o.retry_at IS NOT NULL FROM {{rows_by_id(?1, asked)}}
WHERE {{is_cancellable}};

-- name: lock
SELECT o.id FROM {{rows_by_id(?1, asked)}}
FOR UPDATE /*!80001 OF o */ SKIP LOCKED;

-- name: delete
DELETE o FROM {{rows_by_id(?1, asked)}}
WHERE {{is_cancellable}};
