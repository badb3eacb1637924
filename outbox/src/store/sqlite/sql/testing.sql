-- name: waiting
-- Many rows can share a millisecond, so the rowid gives the publish order: a new row gets a higher rowid than all existing rows.
SELECT id, key, payload, headers, dedup_key, (available_at - created_at) * 1000
FROM "main"."outbox"
WHERE topic = ?1 AND subscriber = '' AND version = ?2 AND state IN ('pending', 'processing')
ORDER BY rowid;

-- name: look
SELECT topic, subscriber, lane, blocked_key, version, sealed, share, state, unsettled,
    (available_at - CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)) * 1000,
    (leased_until - CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)) * 1000, errors
FROM "main"."outbox"
WHERE id = ?1;

-- name: claim
UPDATE "main"."outbox"
SET state = 'processing', attempts = min(attempts + 1, 2000000000), unsettled = 1, fencing_token = ?2,
    leased_until = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + ?3, claimed_by = ?4, retry_at = NULL
WHERE id = ?1 AND state = 'pending' AND unsettled = 0
    AND available_at <= CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
RETURNING id, key, payload, headers, attempts, created_at, available_at, message_id, expires_from, expires_after_ms, on_expiry,
    dedup_window_ms, CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER);

-- name: expired
SELECT id, attempts, unsettled FROM "main"."outbox"
WHERE id = ?1 AND unsettled > 0 AND state IN ('pending', 'processing')
    AND leased_until <= CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER);

-- name: expire
UPDATE "main"."outbox"
SET fencing_token = ?2, leased_until = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + 1
WHERE id = ?1 AND unsettled > 0 AND state = 'processing';

-- name: advance_messages
UPDATE "main"."outbox"
SET retry_at = max(retry_at - ?1, 0),
    remembered_until = max(remembered_until - ?1, 0),
    expires_from = max(expires_from - ?1, 0),
    available_at = max(available_at - ?1, 0), leased_until = max(leased_until - ?1, 0),
    created_at = max(created_at - ?1, 0), settled_at = max(settled_at - ?1, 0),
    errors = json_replace(errors, '$[0].at', max((errors->>'$[0].at') - ?1, 0), '$[1].at',
        max((errors->>'$[1].at') - ?1, 0), '$[2].at', max((errors->>'$[2].at') - ?1, 0), '$[3].at',
        max((errors->>'$[3].at') - ?1, 0), '$[4].at', max((errors->>'$[4].at') - ?1, 0), '$[5].at',
        max((errors->>'$[5].at') - ?1, 0), '$[6].at', max((errors->>'$[6].at') - ?1, 0), '$[7].at',
        max((errors->>'$[7].at') - ?1, 0), '$[8].at', max((errors->>'$[8].at') - ?1, 0), '$[9].at',
        max((errors->>'$[9].at') - ?1, 0));

-- name: advance_relays
UPDATE "main"."outbox_relays"
SET started_at = max(started_at - ?1, 0), seen_at = max(seen_at - ?1, 0);

-- name: end_backoffs
UPDATE "main"."outbox" SET available_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
WHERE state = 'pending' AND unsettled = 0 AND attempts > 0
    AND available_at > CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER);

-- name: end_held_up
UPDATE "main"."outbox" SET retry_at = CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)
WHERE state = 'pending' AND unsettled = 0 AND retry_at > CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER);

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
    discarded_at = max(discarded_at - ?1, 0),
    errors = json_replace(errors, '$[0].at', max((errors->>'$[0].at') - ?1, 0), '$[1].at',
        max((errors->>'$[1].at') - ?1, 0), '$[2].at', max((errors->>'$[2].at') - ?1, 0), '$[3].at',
        max((errors->>'$[3].at') - ?1, 0), '$[4].at', max((errors->>'$[4].at') - ?1, 0), '$[5].at',
        max((errors->>'$[5].at') - ?1, 0), '$[6].at', max((errors->>'$[6].at') - ?1, 0), '$[7].at',
        max((errors->>'$[7].at') - ?1, 0), '$[8].at', max((errors->>'$[8].at') - ?1, 0), '$[9].at',
        max((errors->>'$[9].at') - ?1, 0));
