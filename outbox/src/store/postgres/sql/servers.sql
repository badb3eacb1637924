-- name: timeline
-- NULL on a replica. Each promotion begins a later timeline, whose number the names of the log's files begin with.
SELECT CASE WHEN NOT pg_is_in_recovery() THEN ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint END;

-- name: is_replica
-- For a server that refuses the functions above, as Aurora does unless `wal_level` is `logical`.
SELECT pg_is_in_recovery();
