-- name: waiting
-- Many rows can share a millisecond, so the rowid gives the publish order: a new row gets a higher rowid than all existing rows.
SELECT id, key, payload, headers, dedup_key, (available_at - created_at) * 1000
FROM "main"."outbox"
WHERE topic = ?1 AND subscriber = '' AND version = ?2 AND state IN ('pending', 'processing')
ORDER BY rowid;

-- name: look
SELECT topic, subscriber, lane, blocked_key, version, sealed, share, state, unsettled, (available_at - {{now}}) * 1000,
    (leased_until - {{now}}) * 1000, errors
FROM "main"."outbox"
WHERE id = ?1;

-- name: claim
UPDATE "main"."outbox"
SET state = 'processing', attempts = min(attempts + 1, 2000000000), unsettled = 1, fencing_token = ?2,
    leased_until = {{now}} + ?3, claimed_by = ?4, retry_at = NULL
WHERE id = ?1 AND state = 'pending' AND unsettled = 0 AND available_at <= {{now}}
RETURNING {{claimed_columns}}, {{now}};

-- name: expired
SELECT id, attempts, unsettled, {{bytes}} FROM "main"."outbox"
WHERE id = ?1 AND unsettled > 0 AND state IN ('pending', 'processing') AND leased_until <= {{now}};

-- name: expire
UPDATE "main"."outbox"
SET fencing_token = ?2, leased_until = {{now}} + 1
WHERE id = ?1 AND unsettled > 0 AND state = 'processing';

-- name: forget_claim
UPDATE "main"."outbox" SET state = 'pending', attempts = ?2, unsettled = 0, fencing_token = NULL, leased_until = NULL
WHERE id = ?1 AND state = 'processing';

-- name: stored
SELECT {{message_row_columns}}, ifnull(o.seq, o.rowid) FROM "main"."outbox" AS o WHERE o.state <> 'delivered';

-- name: advance_messages
UPDATE "main"."outbox"
SET retry_at = max(retry_at - ?1, 0),
    remembered_until = max(remembered_until - ?1, 0),
    expires_from = max(expires_from - ?1, 0),
    available_at = max(available_at - ?1, 0), leased_until = max(leased_until - ?1, 0),
    created_at = max(created_at - ?1, 0), settled_at = max(settled_at - ?1, 0), errors = {{aged_errors}};

-- name: advance_relays
UPDATE "main"."outbox_relays"
SET started_at = max(started_at - ?1, 0), seen_at = max(seen_at - ?1, 0);

-- name: end_backoffs
UPDATE "main"."outbox" SET available_at = {{now}}
WHERE state = 'pending' AND unsettled = 0 AND attempts > 0 AND available_at > {{now}}
    AND NOT {{ends_with_postponement(errors)}};

-- name: end_blocked
UPDATE "main"."outbox" SET retry_at = {{now}}
WHERE state = 'pending' AND unsettled = 0 AND retry_at > {{now}}
    AND NOT {{ends_with_postponement(errors)}};

-- name: advance_journal
UPDATE "main"."outbox_journal" SET at = max(at - ?1, 0);

-- name: advance_pauses
UPDATE "main"."outbox_pauses"
SET paused_at = max(paused_at - ?1, 0);

-- name: advance_outages
UPDATE "main"."outbox_outages"
SET since = max(since - ?1, 0),
    until = max(until - ?1, 0);

-- name: advance_locks
UPDATE "main"."outbox_locks"
SET held_until = max(held_until - ?1, 0);

-- name: advance_lanes
UPDATE "main"."outbox_lanes"
SET held_until = max(held_until - ?1, 0);

-- name: advance_schedules
UPDATE "main"."outbox_schedules"
SET last_tick = max(last_tick - ?1, 0),
    enabled_at = max(enabled_at - ?1, 0);

-- name: advance_discarded
UPDATE "main"."outbox_discarded"
SET created_at = max(created_at - ?1, 0), died_at = max(died_at - ?1, 0),
    discarded_at = max(discarded_at - ?1, 0), errors = {{aged_errors}};
