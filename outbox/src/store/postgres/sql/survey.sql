-- name: schemas
-- Binds a table name. Returns the schemas that have a table with that name.
SELECT n.nspname::text FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
WHERE c.relname = $1::text::name AND c.relkind IN ('r', 'p');

-- name: has_work
-- Binds `[[topic, version], ...]` and `[ordered topic, ...]`. This is one branch of a UNION. It returns the branch's number if a row
-- of these routes is due or has an expired lease, or if a row waits in a lane or a key's queue. An outbox with nothing waiting costs
-- two index descents.
SELECT 'number'::text
WHERE CASE WHEN coalesce(
    (SELECT 1 FROM "public"."outbox" WHERE state = 'pending' AND unsettled = 0 ORDER BY topic COLLATE "C" LIMIT 1),
    (SELECT 1 FROM "public"."outbox" WHERE unsettled > 0 ORDER BY topic COLLATE "C" LIMIT 1)) IS NOT NULL
THEN EXISTS (SELECT FROM jsonb_array_elements($1::text::jsonb) AS route WHERE statement_timestamp() >= LEAST(
        (SELECT available_at FROM "public"."outbox"
            WHERE topic = (route->>0) COLLATE "C" AND version = (route->>1)::int AND state = 'pending' AND unsettled = 0
            ORDER BY available_at LIMIT 1),
        (SELECT leased_until FROM "public"."outbox"
            WHERE topic = (route->>0) COLLATE "C" AND version = (route->>1)::int AND unsettled > 0
            ORDER BY leased_until LIMIT 1)))
    OR EXISTS (SELECT FROM jsonb_array_elements_text($2::text::jsonb) AS ordered WHERE coalesce(
        (SELECT 1 FROM "public"."outbox"
            WHERE topic COLLATE "C" > ordered || '/' AND topic COLLATE "C" < ordered || '0' AND state = 'pending' AND unsettled = 0
            ORDER BY topic COLLATE "C" LIMIT 1),
        (SELECT 1 FROM "public"."outbox"
            WHERE topic COLLATE "C" > ordered || '/' AND topic COLLATE "C" < ordered || '0' AND unsettled > 0
            ORDER BY topic COLLATE "C" LIMIT 1)) IS NOT NULL) END;
