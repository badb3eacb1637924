-- name: describe
-- Returns each follower, and whether the earlier message is in flight. An expired lease counts as in flight until the reclaim of the same
-- route has deleted the row, because a lease cannot be renewed while its handler has locked the row.
SELECT o.id, (SELECT earlier.state = 'processing' AND (earlier.leased_until > statement_timestamp()
            OR (earlier.subscriber, earlier.version, earlier.sealed, earlier.share) = (o.subscriber, o.version, o.sealed, o.share))
        FROM "public"."outbox" AS earlier WHERE earlier.id = o.follows)
FROM "public"."outbox" AS o
WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[]))) AND o.follows IS NOT NULL;

-- name: put_off
UPDATE "public"."outbox" AS o
SET leased_until = statement_timestamp() + LEAST(GREATEST(statement_timestamp() - o.created_at, '50 milliseconds'), '1 second')
WHERE o.id = ANY(ARRAY(SELECT unnest($1::uuid[]))) AND o.state || '' = 'pending' AND o.unsettled + 0 > 0;
