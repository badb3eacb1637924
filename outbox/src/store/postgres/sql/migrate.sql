-- name: unfiltered_publications
-- Lists the publications whose filter does not mention the column $3. Postgres 14 has no column `rowfilter`.
SELECT pubname::text FROM pg_catalog.pg_publication JOIN pg_catalog.pg_publication_tables AS listed USING (pubname)
WHERE pubinsert AND schemaname = $1 AND tablename = $2
    AND coalesce(to_jsonb(listed)->>'rowfilter', '') NOT LIKE '%' || $3 || '%'
ORDER BY 1;
