-- name: timeline
-- Returns NULL on a replica. Each promotion starts a higher timeline, whose number is the prefix of the WAL file names.
SELECT CASE WHEN NOT pg_is_in_recovery() THEN ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint END;

-- name: is_replica
-- The fallback for servers that reject the functions above, as Aurora does unless `wal_level` is `logical`.
SELECT pg_is_in_recovery();
