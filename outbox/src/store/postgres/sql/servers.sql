-- name: timeline
-- Returns NULL on a replica. Each promotion starts a higher timeline, whose number is the prefix of the WAL file names.
SELECT CASE WHEN NOT pg_is_in_recovery() THEN ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint END;

-- name: is_replica
-- The fallback for servers that reject the functions above, as Aurora does unless `wal_level` is `logical`.
SELECT pg_is_in_recovery();

-- name: status
-- The setting of a database, or of all roles, is read where it is stored, because it does not reach sessions that are already open.
-- The server's setting does reach them. `pg_settings` is slow, so it is only asked for the source of a setting that is on.
-- `current_user` fails if the session's role has been dropped, so that the session is replaced.
SELECT (extract(epoch FROM pg_postmaster_start_time()) * 1000000)::bigint, d.oid::bigint,
    (extract(epoch FROM statement_timestamp()) * 1000000)::bigint, pg_is_in_recovery(),
    COALESCE(
        (SELECT split_part(setting, '=', 2) FROM pg_db_role_setting AS s, unnest(s.setconfig) AS setting
            WHERE s.setdatabase IN (d.oid, 0) AND s.setrole = 0 AND starts_with(setting, 'default_transaction_read_only=')
            ORDER BY s.setdatabase DESC LIMIT 1)::boolean,
        CASE WHEN current_setting('default_transaction_read_only')::boolean
            THEN (SELECT source IN ('configuration file', 'command line') FROM pg_settings WHERE name = 'default_transaction_read_only')
            ELSE false END),
    current_setting('default_transaction_read_only')::boolean, <<subscription>>, current_user
FROM pg_database AS d WHERE d.datname = current_database();

-- name: status_without_catalogs
-- The fallback for roles that may not read those catalogs. It cannot tell whose setting makes the session read-only.
SELECT 0::bigint, 0::bigint, (extract(epoch FROM statement_timestamp()) * 1000000)::bigint, pg_is_in_recovery(),
    current_setting('default_transaction_read_only')::boolean, current_setting('default_transaction_read_only')::boolean, NULL::text;

-- name: subscription
-- Relays on both sides of a subscription insert the same minutes into the traffic table, and that conflict stops the replication of all
-- tables. A subscription to the message table alone can be meant for a relay. Looking the table up by name needs no privilege.
(SELECT min(s.subname::text) FROM pg_subscription AS s
    JOIN pg_subscription_rel AS r ON r.srsubid = s.oid
    JOIN pg_class AS c ON c.oid = r.srrelid
    JOIN pg_namespace AS n ON n.oid = c.relnamespace
    WHERE s.subenabled AND n.nspname = '<<schema>>' AND c.relname = '<<table>>_traffic');
