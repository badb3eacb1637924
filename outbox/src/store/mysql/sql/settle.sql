-- name: free
-- Binds a JSON array of arrays that begin with the id and the token of a lease.
SELECT o.id, o.fencing_token FROM {{rows_of_leases}}
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing'
FOR UPDATE /*!80001 OF o */ SKIP LOCKED;

-- name: held
SELECT o.id, o.fencing_token FROM {{rows_of_leases}}
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing';

-- name: renew
UPDATE {{rows_of_leases}}
SET o.leased_until = (UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND)
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing';

-- name: lock
SELECT o.id, o.fencing_token FROM {{rows_of_leases}}
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing'
FOR UPDATE /*!80001 OF o */ NOWAIT;

-- name: delete
DELETE o FROM {{rows_of_leases}}
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing';

-- name: delete_all
-- Replaces `lock` and `delete` if all rows were delivered. <<claims>> is a copy of `of_claim` for each token. It must not wait for a lock,
-- which only MariaDB can refuse.
DELETE o FROM `outbox` AS o FORCE INDEX (PRIMARY)
WHERE (<<claims>>) AND o.state = 'processing';

-- name: of_claim
o.id IN (<<ids>>) AND o.fencing_token = <<token>>;

-- name: keep
-- A delivered row leaves its key's queue, so that the key no longer counts as blocked.
-- A dedup key without a period is freed; see `Envelope::options`.
UPDATE {{rows_of_leases}}
SET o.fencing_token = NULL, o.state = 'delivered', o.unsettled = 0, o.leased_until = NULL,
    o.settled_at = UTC_TIMESTAMP(6), o.blocked_key = 0, o.dedup_key = IF(o.late_replacements IS NULL, o.dedup_key, NULL)
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing';

-- name: remember
-- Like `keep`, but removes the contents. The row stays in the unique indexes. It ages from the end of its window, so that purges pass
-- over no such rows. Plain SQL can write any window, so it is limited to 100 years.
UPDATE {{rows_of_leases}}
SET o.fencing_token = NULL, o.state = 'delivered', o.unsettled = 0, o.leased_until = NULL,
    o.blocked_key = 0, o.payload = 'null', o.headers = NULL, o.errors = '[]', o.sealed = FALSE,
    o.remembered_until = UTC_TIMESTAMP(6) + INTERVAL LEAST(GREATEST(o.dedup_window_ms, 0), 3155760000000) * 1000 MICROSECOND,
    o.settled_at = UTC_TIMESTAMP(6) + INTERVAL LEAST(GREATEST(o.dedup_window_ms, 0), 3155760000000) * 1000 MICROSECOND
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing';

-- name: change
-- Each array continues with the fields of `RowChange`. The assignments run in no guaranteed order, so each reads only its own column
-- of the row. The exception is `errors`, which reads `attempts` unless the change sets both. The index 1000 matches no entry.
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (
    id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]', is_dead INT PATH '$[2]', is_postponed INT PATH '$[3]',
    attempts INT PATH '$[4]', unsettled INT PATH '$[5]', text LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[6]',
    due_in BIGINT PATH '$[7]', blocked_key BIGINT PATH '$[8]', retry_in BIGINT PATH '$[9]',
    without_detail LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[10]', has_hung INT PATH '$[11]')) AS lease
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(lease.id)
SET o.fencing_token = NULL, o.state = IF(lease.is_dead, 'dead', 'pending'), o.unsettled = lease.unsettled,
    o.attempts = IFNULL(lease.attempts, GREATEST(o.attempts - lease.is_postponed, 0)),
    o.leased_until = IF(lease.unsettled > 0, UTC_TIMESTAMP(6), NULL),
    o.settled_at = IF(lease.is_dead OR lease.is_postponed, UTC_TIMESTAMP(6), o.settled_at),
    o.available_at = IF(lease.due_in IS NULL, o.available_at, UTC_TIMESTAMP(6) + INTERVAL lease.due_in MICROSECOND),
    o.blocked_key = IFNULL(lease.blocked_key, o.blocked_key),
    o.retry_at = IF(lease.is_dead OR lease.blocked_key IS NULL, o.retry_at, UTC_TIMESTAMP(6) + INTERVAL lease.retry_in MICROSECOND),
    o.errors = IF(lease.text IS NULL, o.errors, CONVERT(JSON_REMOVE(
        JSON_INSERT({{append_error(CASE WHEN lease.is_postponed THEN lease.attempts ELSE o.attempts END, lease.text)}},
            CONCAT('$[', IF(lease.is_postponed, LEAST(JSON_LENGTH(o.errors), 9), 1000), '].postponed'), TRUE,
            CONCAT('$[', IF(lease.has_hung, LEAST(JSON_LENGTH(o.errors), 9), 1000), '].hung'), TRUE,
            {{without_detail_path(lease.without_detail)}}, lease.without_detail),
        CONCAT('$[', IF(lease.is_postponed AND {{ends_with_postponement(o.errors)}}, LEAST(JSON_LENGTH(o.errors), 9) - 1, 1000), ']')
    ) USING utf8mb4) COLLATE utf8mb4_bin)
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing';
