-- name: due
-- Selects only the ids, so that an unreadable value in another column cannot fail the query.
SELECT id FROM "main"."outbox" INDEXED BY "outbox_waiting"
WHERE (topic, subscriber, lane, blocked_key, version, sealed, share) = (?1, ?2, 0, 0, ?3, ?4, ?5)
    AND state = 'pending' AND unsettled = 0 AND available_at <= min({{now}}, ifnull(?7, 253402300799999))
    AND NOT {{has_subscribers(?1, ?2)}}
ORDER BY available_at, id
LIMIT ?6;

-- name: expired
SELECT id FROM "main"."outbox" INDEXED BY "outbox_leases"
WHERE (topic, subscriber, lane, blocked_key, version, sealed, share) = (?1, ?2, 0, 0, ?3, ?4, ?5)
    AND unsettled > 0 AND state IN ('pending', 'processing') AND leased_until <= min({{now}}, ifnull(?7, 253402300799999))
ORDER BY leased_until, id
LIMIT ?6;

-- name: newest_untried
-- A postponement gives the attempt back, but sets `settled_at`.
SELECT id FROM (
    SELECT id, available_at, attempts, settled_at FROM "main"."outbox" INDEXED BY "outbox_waiting"
    WHERE (topic, subscriber, lane, blocked_key, version, sealed, share) = (?1, ?2, 0, 0, ?3, ?4, ?5)
        AND state = 'pending' AND unsettled = 0 AND available_at <= min({{now}}, ifnull(?7, 253402300799999))
        AND NOT {{has_subscribers(?1, ?2)}}
    ORDER BY available_at DESC
    LIMIT 10000)
WHERE attempts = 0 AND settled_at IS NULL
ORDER BY available_at DESC
LIMIT ?6;

-- name: claim
-- A listed row may have been moved to a lane since it was listed.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET state = 'processing', attempts = min(attempts + 1, 2000000000), unsettled = 1, fencing_token = ?2, claimed_by = ?4,
    leased_until = {{now}} + ?3
WHERE id IN (SELECT value FROM json_each(?1)) AND state = 'pending' AND unsettled = 0 AND lane = 0
    AND available_at <= {{now}}
RETURNING {{claimed_columns}}, {{now}};

-- name: reclaim
SELECT id, attempts, unsettled, {{bytes}} FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id IN (SELECT value FROM json_each(?1)) AND unsettled > 0 AND state IN ('pending', 'processing') AND lane = 0
    AND leased_until <= {{now}}
ORDER BY leased_until, id;
