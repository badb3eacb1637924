-- Takes STRICT off the tables: SQLite before 3.37 reads nothing of a file in which any table has it. CHECKs of the columns'
-- types refuse what it has refused.
--
-- No row is copied. The tables' definitions are changed where SQLite keeps them, and who has the file open reads them
-- again. Where SQLite forbids that, as to its shell after `.dbconfig defensive on`, nothing is changed.

-- A shell goes on after an error. This keeps it from writing into the history that all went well.
CREATE TEMP TRIGGER "outbox_any_reader" BEFORE INSERT ON "main"."outbox_history"
WHEN EXISTS (
    SELECT 1 FROM "main".sqlite_master
    WHERE type = 'table' AND sql LIKE '%STRICT' AND char(34) || name || char(34) = '"outbox"' COLLATE NOCASE)
BEGIN
    SELECT RAISE(ROLLBACK, 'SQLite keeps this connection from changing sqlite_master; in the shell, run `.dbconfig defensive off` first');
END;

PRAGMA writable_schema = ON;

-- A definition ends in `) STRICT`. In its place come the CHECKs of all columns, and the parenthesis.
UPDATE "main".sqlite_master
SET sql = substr(sql, 1, length(rtrim(substr(sql, 1, length(sql) - 6), ' ' || char(9, 10, 13))) - 1) || (
        SELECT group_concat(
            ', CHECK (typeof(' || char(34) || name || char(34) || ') IN (''' || kind || absent || '))' || char(10), '')
        FROM (
            SELECT replace(name, char(34), char(34, 34)) AS name,
                CASE upper(type) WHEN 'INT' THEN 'integer' ELSE lower(type) END AS kind,
                CASE WHEN "notnull" OR pk THEN '''' ELSE ''', ''null''' END AS absent
            FROM pragma_table_info(sqlite_master.name, 'main')
            ORDER BY cid)) || ')'
WHERE type = 'table' AND sql LIKE '%STRICT'
    AND char(34) || name || char(34) COLLATE NOCASE IN (
        '"outbox"', '"outbox_history"', '"outbox_relays"', '"outbox_paused"', '"outbox_duties"', '"outbox_discarded"');

PRAGMA writable_schema = RESET;

-- Changes the number by which others notice that the definitions have changed.
CREATE VIEW "main"."outbox_any_reader" AS SELECT 1;
DROP VIEW "main"."outbox_any_reader";
