-- name: describe
-- Returns each follower, and whether the earlier message is in flight. An expired lease counts as in flight until the reclaim of the same
-- route has deleted the row, because a lease cannot be renewed while its handler has locked the row.
SELECT o.id, (SELECT earlier.state = 'processing' AND (earlier.leased_until > {{now}}
            OR (earlier.subscriber, earlier.version, earlier.sealed, earlier.share) = (o.subscriber, o.version, o.sealed, o.share))
        FROM "main"."outbox" AS earlier INDEXED BY "sqlite_autoindex_outbox_1" WHERE earlier.id = o.follows)
FROM "main"."outbox" AS o INDEXED BY "sqlite_autoindex_outbox_1"
WHERE o.id IN (SELECT value FROM json_each(?1)) AND o.follows IS NOT NULL;

-- name: put_off
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1" SET leased_until = {{now}} + min(max({{now}} - created_at, 50), 1000)
WHERE id IN (SELECT value FROM json_each(?1)) AND state = 'pending' AND unsettled > 0;
