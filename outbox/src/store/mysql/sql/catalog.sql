-- name: exposures
-- Binds the outbox's schema twice. Returns the grantee, the database and the table of the grants to anonymous accounts and to MariaDB's
-- PUBLIC. The database of a grant can be a pattern. Only an account that can read the database `mysql` sees the grants of others.
-- The limit stops MySQL from copying the outer condition into the union. It would print the quotes with backslashes, and then fail to
-- parse them in a session with NO_BACKSLASH_ESCAPES.
SELECT DISTINCT CAST(grantee AS CHAR), CAST(table_schema AS CHAR), CAST(table_name AS CHAR) FROM (
    SELECT grantee, privilege_type, table_schema, table_name FROM information_schema.table_privileges
    WHERE CAST(table_schema AS BINARY) = CAST(IFNULL(?, DATABASE()) AS BINARY)
    UNION ALL
    SELECT grantee, privilege_type, table_schema, NULL FROM information_schema.schema_privileges
    WHERE CAST(IFNULL(?, DATABASE()) AS BINARY) LIKE CAST(table_schema AS BINARY)
    UNION ALL
    SELECT grantee, privilege_type, NULL, NULL FROM information_schema.user_privileges
    LIMIT 18446744073709551615
) AS granted
WHERE (grantee LIKE '''''@%' OR grantee = '''PUBLIC''@''''')
    AND privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE', 'ALTER', 'DROP', 'TRIGGER')
ORDER BY 1, 2, 3;

-- name: may_drop
-- Binds the outbox's schema, a table, and the schema again. The catalog quotes the user and the host, and CURRENT_USER() does not.
-- `exposures` explains the inner limit.
SELECT 1 FROM (
    SELECT grantee, privilege_type FROM information_schema.table_privileges
    WHERE CAST(table_schema AS BINARY) = CAST(IFNULL(?, DATABASE()) AS BINARY) AND CAST(table_name AS BINARY) = CAST(? AS BINARY)
    UNION ALL
    SELECT grantee, privilege_type FROM information_schema.schema_privileges
    WHERE CAST(IFNULL(?, DATABASE()) AS BINARY) LIKE CAST(table_schema AS BINARY)
    UNION ALL
    SELECT grantee, privilege_type FROM information_schema.user_privileges
    LIMIT 18446744073709551615
) AS granted
WHERE privilege_type = 'DROP' AND CAST(REPLACE(grantee, '''', '') AS BINARY) = CAST(REPLACE(CURRENT_USER(), '''', '') AS BINARY)
LIMIT 1;

-- name: read_only_database
-- Binds the outbox's schema. MariaDB and earlier versions of MySQL lack the option, and skip the comment.
SELECT name FROM (SELECT CAST(IFNULL(?, DATABASE()) AS CHAR) AS name) AS own
WHERE FALSE /*!80022 OR CAST(name AS BINARY) IN (
    SELECT CAST(schema_name AS BINARY) FROM information_schema.schemata_extensions WHERE options LIKE '%READ ONLY=1%') */;

-- name: not_ascii
-- Binds the outbox's schema, and the start of its tables' names.
SELECT CAST(table_name AS CHAR), CAST(column_name AS CHAR) FROM information_schema.columns
WHERE table_schema = IFNULL(?, DATABASE()) AND LOCATE(CAST(? AS BINARY), CAST(table_name AS BINARY)) = 1 AND collation_name <> 'ascii_bin';

-- name: unencrypted_clients
-- Binds the outbox's schema, and the start of its tables' names. Recognizes a session by its prepared statements. Without the performance
-- schema, which MariaDB turns off by default, it finds none.
SELECT DISTINCT CAST(CONCAT(t.processlist_user, ' at ', t.processlist_host) AS CHAR)
FROM performance_schema.threads AS t JOIN performance_schema.prepared_statements_instances AS s ON s.owner_thread_id = t.thread_id
WHERE (/*M! @@have_ssl = 'YES' OR */ LENGTH(@@ssl_cert) > 0) AND t.connection_type = 'TCP/IP'
    AND t.processlist_user IS NOT NULL AND t.processlist_host IS NOT NULL AND t.processlist_id <> CONNECTION_ID()
    AND (? IS NOT NULL OR CAST(t.processlist_db AS BINARY) = CAST(DATABASE() AS BINARY))
    AND LOCATE(CAST(? AS BINARY), CAST(s.sql_text AS BINARY)) > 0
ORDER BY 1;

-- name: connection_limits
-- A session's `max_user_connections` is its account's limit if there is one, and otherwise the server's default. Zero means no limit.
SELECT CAST(@@max_connections AS SIGNED), CAST(@@max_user_connections AS SIGNED), CONNECTION_ID();

-- name: sessions
-- On MySQL, `information_schema.processlist` fails while another session's statement contains binary data or an emoji.
SHOW PROCESSLIST;

-- name: connected
SHOW GLOBAL STATUS LIKE 'Threads_connected';
