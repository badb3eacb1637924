-- name: decode
-- Decodes the encoded rows among the $2 rows after the id $1, by firing the trigger of the transition. Returns the last id if there
-- may be more rows. The condition is that of migration 9, which decodes the rows that are skipped here because they are locked.
-- Waiting for them would keep the rest of the chunk locked against publishers.
WITH chunk AS MATERIALIZED (
    SELECT id FROM "public"."outbox" WHERE id > $1 ORDER BY id LIMIT $2
), decoded AS (
    UPDATE "public"."outbox" SET topic = topic
    WHERE id = ANY(ARRAY(
        SELECT id FROM "public"."outbox"
        WHERE id = ANY(ARRAY(SELECT id FROM chunk)) AND (token IS NOT NULL OR strpos(topic, '/') > 0 OR strpos(topic, '@') > 0
            OR version BETWEEN 2140010000 AND 2141169999
            OR strpos(headers::text, 'outbox-expires') > 0 OR strpos(headers::text, 'outbox-replaces') > 0)
        FOR UPDATE SKIP LOCKED))
)
SELECT id FROM chunk ORDER BY id OFFSET $2 - 1;

-- name: unfiltered_publications
-- Lists the publications whose filter does not mention the column $3. Postgres 14 has no column `rowfilter`.
SELECT pubname::text FROM pg_catalog.pg_publication JOIN pg_catalog.pg_publication_tables AS listed USING (pubname)
WHERE pubinsert AND schemaname = $1 AND tablename = $2
    AND coalesce(to_jsonb(listed)->>'rowfilter', '') NOT LIKE '%' || $3 || '%'
ORDER BY 1;
