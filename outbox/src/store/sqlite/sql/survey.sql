-- name: schemas
-- Binds a table name. Returns the schemas that have a table with that name.
SELECT 'main' FROM sqlite_master WHERE type = 'table' AND name = ?1;

-- name: has_work
-- Binds `[[topic, version], ...]` and `[ordered topic, ...]`. This is one branch of a UNION. It returns the branch's number if a row
-- of these routes is due or has an expired lease, or if a row waits in a lane or a key's queue.
SELECT 'number'
WHERE EXISTS (SELECT 1 FROM json_each(?1) AS route
        WHERE EXISTS (SELECT 1 FROM "main"."outbox" INDEXED BY "outbox_claim"
                WHERE topic = route.value->>0 AND version = route.value->>1 AND state = 'pending' AND unsettled = 0
                    AND available_at <= CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER))
            OR EXISTS (SELECT 1 FROM "main"."outbox" INDEXED BY "outbox_lease"
                WHERE topic = route.value->>0 AND version = route.value->>1 AND unsettled > 0
                    AND leased_until <= CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)))
    OR EXISTS (SELECT 1 FROM json_each(?2) AS ordered
        WHERE EXISTS (SELECT 1 FROM "main"."outbox" INDEXED BY "outbox_claim"
                WHERE topic > ordered.value || '/' AND topic < ordered.value || '0' AND state = 'pending' AND unsettled = 0)
            OR EXISTS (SELECT 1 FROM "main"."outbox" INDEXED BY "outbox_lease"
                WHERE topic > ordered.value || '/' AND topic < ordered.value || '0' AND unsettled > 0));
