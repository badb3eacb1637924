-- name: free
-- Binds a JSON array of arrays that begin with the id and the token of a lease.
SELECT o.id, o.fencing_token FROM JSON_TABLE(?, '$[*]' COLUMNS (
    id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]',
    text LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]', delay BIGINT PATH '$[3]',
    attempts INT PATH '$[4]', unsettled INT PATH '$[5]')) AS lease
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(lease.id)
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing'
FOR UPDATE /*!80001 OF o */ SKIP LOCKED;

-- name: held
SELECT o.id, o.fencing_token FROM JSON_TABLE(?, '$[*]' COLUMNS (
    id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]',
    text LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]', delay BIGINT PATH '$[3]',
    attempts INT PATH '$[4]', unsettled INT PATH '$[5]')) AS lease
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(lease.id)
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing';

-- name: renew
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (
    id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]',
    text LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]', delay BIGINT PATH '$[3]',
    attempts INT PATH '$[4]', unsettled INT PATH '$[5]')) AS lease
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(lease.id)
SET o.leased_until = (UTC_TIMESTAMP(6) + INTERVAL ? MICROSECOND)
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing';

-- name: lock
SELECT o.id, o.fencing_token FROM JSON_TABLE(?, '$[*]' COLUMNS (
    id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]',
    text LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]', delay BIGINT PATH '$[3]',
    attempts INT PATH '$[4]', unsettled INT PATH '$[5]')) AS lease
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(lease.id)
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing'
FOR UPDATE /*!80001 OF o */ NOWAIT;

-- name: delete
DELETE o FROM JSON_TABLE(?, '$[*]' COLUMNS (
    id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]',
    text LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]', delay BIGINT PATH '$[3]',
    attempts INT PATH '$[4]', unsettled INT PATH '$[5]')) AS lease
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(lease.id)
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing';

-- name: keep
-- A delivered row leaves its key's queue, so that the key no longer counts as blocked.
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (
    id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]',
    text LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]', delay BIGINT PATH '$[3]',
    attempts INT PATH '$[4]', unsettled INT PATH '$[5]')) AS lease
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(lease.id)
SET o.fencing_token = NULL, o.state = 'delivered', o.unsettled = 0, o.leased_until = NULL,
    o.settled_at = UTC_TIMESTAMP(6), o.blocked_key = 0
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing';

-- name: remember
-- Like `keep`, but removes the contents. The row stays in the unique indexes. It ages from the end of its window, so that purges pass
-- over no such rows. Plain SQL can write any window, so it is limited to 100 years.
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (
    id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]',
    text LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]', delay BIGINT PATH '$[3]',
    attempts INT PATH '$[4]', unsettled INT PATH '$[5]')) AS lease
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(lease.id)
SET o.fencing_token = NULL, o.state = 'delivered', o.unsettled = 0, o.leased_until = NULL,
    o.blocked_key = 0, o.payload = 'null', o.headers = NULL, o.errors = '[]', o.sealed = FALSE,
    o.remembered_until = UTC_TIMESTAMP(6) + INTERVAL LEAST(GREATEST(o.dedup_window_ms, 0), 3155760000000) * 1000 MICROSECOND,
    o.settled_at = UTC_TIMESTAMP(6) + INTERVAL LEAST(GREATEST(o.dedup_window_ms, 0), 3155760000000) * 1000 MICROSECOND
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing';

-- name: retry
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (
    id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]',
    text LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]', delay BIGINT PATH '$[3]',
    attempts INT PATH '$[4]', unsettled INT PATH '$[5]')) AS lease
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(lease.id)
SET o.fencing_token = NULL, o.state = 'pending', o.unsettled = 0, o.leased_until = NULL,
    o.available_at = UTC_TIMESTAMP(6) + INTERVAL lease.delay MICROSECOND, o.errors = JSON_ARRAY_APPEND(
        JSON_REMOVE(o.errors, IF(JSON_LENGTH(o.errors) >= 10, '$[0]', '$[10]')), '$',
        JSON_OBJECT('attempt', o.attempts, 'at',
            TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) DIV 1000, 'text', lease.text))
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing';

-- name: dead
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (
    id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]',
    text LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]', delay BIGINT PATH '$[3]',
    attempts INT PATH '$[4]', unsettled INT PATH '$[5]')) AS lease
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(lease.id)
SET o.fencing_token = NULL, o.state = 'dead', o.unsettled = 0, o.leased_until = NULL, o.settled_at = UTC_TIMESTAMP(6),
    o.errors = JSON_ARRAY_APPEND(
        JSON_REMOVE(o.errors, IF(JSON_LENGTH(o.errors) >= 10, '$[0]', '$[10]')), '$',
        JSON_OBJECT('attempt', o.attempts, 'at',
            TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) DIV 1000, 'text', lease.text))
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing';

-- name: postpone
-- Undoes the attempt that the claim counted. `settled_at` is then the only sign, for `replace`, that the message has been tried.
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (
    id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]',
    text LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]', delay BIGINT PATH '$[3]',
    attempts INT PATH '$[4]', unsettled INT PATH '$[5]')) AS lease
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(lease.id)
SET o.fencing_token = NULL, o.state = 'pending', o.attempts = IF(o.attempts > 0, o.attempts - 1, 0), o.unsettled = 0,
    o.settled_at = UTC_TIMESTAMP(6),
    o.leased_until = NULL, o.available_at = UTC_TIMESTAMP(6) + INTERVAL lease.delay MICROSECOND
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing';

-- name: release
-- A row that was already unsettled before this claim gets an expired lease, so that it is reclaimed.
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (
    id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]',
    text LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]', delay BIGINT PATH '$[3]',
    attempts INT PATH '$[4]', unsettled INT PATH '$[5]')) AS lease
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(lease.id)
SET o.fencing_token = NULL, o.state = 'pending', o.attempts = lease.attempts, o.unsettled = lease.unsettled,
    o.leased_until = IF(lease.unsettled > 0, UTC_TIMESTAMP(6), NULL)
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing';

-- name: held_up
-- Moves a failed message to its key's queue, keeping its position. `retry_at` is the time of its next attempt.
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (
    id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]',
    text LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]', delay BIGINT PATH '$[3]',
    attempts INT PATH '$[4]', blocked_key BIGINT PATH '$[5]')) AS lease
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(lease.id)
SET o.fencing_token = NULL, o.state = 'pending', o.blocked_key = lease.blocked_key, o.unsettled = 0, o.leased_until = NULL,
    o.retry_at = UTC_TIMESTAMP(6) + INTERVAL lease.delay MICROSECOND, o.errors = JSON_ARRAY_APPEND(
        JSON_REMOVE(o.errors, IF(JSON_LENGTH(o.errors) >= 10, '$[0]', '$[10]')), '$',
        JSON_OBJECT('attempt', o.attempts, 'at',
            TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) DIV 1000, 'text', lease.text))
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing';

-- name: dead_in_line
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (
    id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]',
    text LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]', delay BIGINT PATH '$[3]',
    attempts INT PATH '$[4]', blocked_key BIGINT PATH '$[5]')) AS lease
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(lease.id)
SET o.fencing_token = NULL, o.state = 'dead', o.blocked_key = lease.blocked_key, o.unsettled = 0, o.leased_until = NULL,
    o.settled_at = UTC_TIMESTAMP(6), o.errors = JSON_ARRAY_APPEND(
        JSON_REMOVE(o.errors, IF(JSON_LENGTH(o.errors) >= 10, '$[0]', '$[10]')), '$',
        JSON_OBJECT('attempt', o.attempts, 'at',
            TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) DIV 1000, 'text', lease.text))
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing';

-- name: behind
-- Undoes the claim, and moves the message to its key's queue. The delay is NULL unless the message itself blocks the key.
UPDATE JSON_TABLE(?, '$[*]' COLUMNS (
    id CHAR(32) PATH '$[0]', fencing_token CHAR(32) PATH '$[1]',
    text LONGTEXT /*M! CHARACTER SET utf8mb4 */ PATH '$[2]', delay BIGINT PATH '$[3]',
    attempts INT PATH '$[4]', blocked_key BIGINT PATH '$[5]')) AS lease
STRAIGHT_JOIN `outbox` AS o FORCE INDEX (PRIMARY) ON o.id = UNHEX(lease.id)
SET o.fencing_token = NULL, o.state = 'pending', o.blocked_key = lease.blocked_key, o.attempts = lease.attempts, o.unsettled = 0,
    o.leased_until = NULL, o.retry_at = UTC_TIMESTAMP(6) + INTERVAL lease.delay MICROSECOND
WHERE o.fencing_token = UNHEX(lease.fencing_token) AND o.state = 'processing';
