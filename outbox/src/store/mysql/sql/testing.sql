-- name: waiting
SELECT id, `key`, payload, headers, dedup_key, TIMESTAMPDIFF(MICROSECOND, created_at, available_at)
FROM `outbox`
WHERE topic = ?1 AND subscriber = '' AND version = ?2 AND state IN ('pending', 'processing')
ORDER BY created_at, id;

-- name: look
SELECT topic, subscriber, lane, blocked_key, version, sealed, share, state, unsettled,
    TIMESTAMPDIFF(MICROSECOND, UTC_TIMESTAMP(6), available_at),
    TIMESTAMPDIFF(MICROSECOND, UTC_TIMESTAMP(6), leased_until), errors
FROM `outbox` WHERE id = ?1;

-- name: due
-- Skips a locked row, as a relay's claim does.
SELECT {{claimed_columns}}, TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) FROM `outbox` AS o
WHERE o.id = ? AND o.state = 'pending' AND o.unsettled = 0 AND o.available_at <= UTC_TIMESTAMP(6)
    FOR UPDATE SKIP LOCKED;

-- name: expired
SELECT id, attempts, unsettled, {{bytes}} FROM `outbox`
WHERE id = ? AND unsettled > 0 AND state IN ('pending', 'processing') AND leased_until <= UTC_TIMESTAMP(6)
    FOR UPDATE SKIP LOCKED;

-- name: expire
UPDATE `outbox`
SET fencing_token = ?2, leased_until = UTC_TIMESTAMP(6) + INTERVAL 1000 MICROSECOND
WHERE id = ?1 AND unsettled > 0 AND state = 'processing';

-- name: forget_claim
UPDATE `outbox` SET state = 'pending', attempts = ?2, unsettled = 0, fencing_token = NULL, leased_until = NULL
WHERE id = ?1 AND state = 'processing';

-- name: stored
SELECT {{message_row_columns}}, o.seq FROM `outbox` AS o WHERE o.state <> 'delivered';

-- name: advance_messages
UPDATE `outbox`
SET retry_at = GREATEST(retry_at - INTERVAL ?1 MICROSECOND, '1970-01-01'),
    remembered_until = GREATEST(remembered_until - INTERVAL ?1 MICROSECOND, '1970-01-01'),
    expires_from = GREATEST(expires_from - INTERVAL ?1 MICROSECOND, '1970-01-01'),
    available_at = GREATEST(available_at - INTERVAL ?1 MICROSECOND, '1970-01-01'),
    leased_until = GREATEST(leased_until - INTERVAL ?1 MICROSECOND, '1970-01-01'),
    created_at = GREATEST(created_at - INTERVAL ?1 MICROSECOND, '1970-01-01'),
    settled_at = GREATEST(settled_at - INTERVAL ?1 MICROSECOND, '1970-01-01'), errors = {{aged_errors}};

-- name: advance_relays
UPDATE `outbox_relays`
SET started_at = GREATEST(started_at - INTERVAL ?1 MICROSECOND, '1970-01-01'),
    seen_at = GREATEST(seen_at - INTERVAL ?1 MICROSECOND, '1970-01-01');

-- name: end_backoffs
UPDATE `outbox` SET available_at = UTC_TIMESTAMP(6)
WHERE state = 'pending' AND unsettled = 0 AND attempts > 0 AND available_at > UTC_TIMESTAMP(6)
    AND NOT {{ends_with_postponement(errors)}};

-- name: end_blocked
UPDATE `outbox` SET retry_at = UTC_TIMESTAMP(6)
WHERE state = 'pending' AND unsettled = 0 AND retry_at > UTC_TIMESTAMP(6)
    AND NOT {{ends_with_postponement(errors)}};

-- name: advance_journal
UPDATE `outbox_journal` SET at = GREATEST(at - INTERVAL ?1 MICROSECOND, '1970-01-01');

-- name: advance_pauses
UPDATE `outbox_pauses`
SET paused_at = GREATEST(paused_at - INTERVAL ?1 MICROSECOND, '1970-01-01');

-- name: advance_outages
UPDATE `outbox_outages`
SET since = GREATEST(since - INTERVAL ?1 MICROSECOND, '1970-01-01'),
    `until` = GREATEST(`until` - INTERVAL ?1 MICROSECOND, '1970-01-01');

-- name: advance_locks
UPDATE `outbox_locks`
SET held_until = GREATEST(held_until - INTERVAL ?1 MICROSECOND, '1970-01-01');

-- name: advance_lanes
UPDATE `outbox_lanes`
SET held_until = GREATEST(held_until - INTERVAL ?1 MICROSECOND, '1970-01-01');

-- name: advance_schedules
UPDATE `outbox_schedules`
SET last_tick = GREATEST(last_tick - INTERVAL ?1 MICROSECOND, '1970-01-01'),
    enabled_at = GREATEST(enabled_at - INTERVAL ?1 MICROSECOND, '1970-01-01');

-- name: advance_discarded
UPDATE `outbox_discarded`
SET created_at = GREATEST(created_at - INTERVAL ?1 MICROSECOND, '1970-01-01'),
    died_at = GREATEST(died_at - INTERVAL ?1 MICROSECOND, '1970-01-01'),
    discarded_at = GREATEST(discarded_at - INTERVAL ?1 MICROSECOND, '1970-01-01'), errors = {{aged_errors}};
