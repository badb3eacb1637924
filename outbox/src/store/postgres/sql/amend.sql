-- name: by_id
-- Waits for any existing lock on the row, then locks it until the caller's transaction ends, so the reported state stays true.
SELECT id, state, topic FROM "public"."outbox" WHERE id = $1 FOR UPDATE;

-- name: by_dedup_key
SELECT id, state, topic FROM "public"."outbox"
WHERE topic = $1 COLLATE "C" AND dedup_key = $2 COLLATE "C"
FOR UPDATE;

-- name: cancel
DELETE FROM "public"."outbox" WHERE id = $1 AND state = 'pending';

-- name: reschedule
-- An unsettled row is due at `leased_until`, so that column moves too. If the message has an expiry, it counts from the new due
-- time.
UPDATE "public"."outbox" AS o
SET available_at = due.at, leased_until = CASE WHEN o.unsettled > 0 THEN due.at END,
    headers = CASE WHEN strpos(o.headers::text, '"outbox-expires"') > 0
        THEN regexp_replace(o.headers::text, '([{,]\s*"outbox-expires"\s*:\s*")([^"+]*\+)?',
            '\1' || GREATEST(extract(epoch FROM due.at - o.created_at), 0) || '+')::json ELSE o.headers END
FROM (SELECT COALESCE(clock_timestamp() + $2 * interval '1 microsecond',
    GREATEST(clock_timestamp(), timestamptz 'epoch' + $3 * interval '1 microsecond')) AS at) AS due
WHERE o.id = $1 AND o.state = 'pending'
RETURNING o.id;
