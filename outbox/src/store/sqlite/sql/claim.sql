-- name: now
SELECT {{now}};

-- name: probe
-- Needs one descent of each index per route. Times are in milliseconds. The unnamed handler reports outages under the plain topic.
SELECT min(clock.now, ifnull(?2, clock.now)),
    (SELECT available_at FROM "main"."outbox" AS o INDEXED BY "outbox_waiting"
     WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share)
            = (route.value->>0, route.value->>1, 0, 0, route.value->>2, route.value->>3, route.value->>4)
        AND o.state = 'pending' AND o.unsettled = 0
     ORDER BY available_at LIMIT 1),
    (SELECT leased_until FROM "main"."outbox" AS o INDEXED BY "outbox_leases"
     WHERE (o.topic, o.subscriber, o.lane, o.blocked_key, o.version, o.sealed, o.share)
            = (route.value->>0, route.value->>1, 0, 0, route.value->>2, route.value->>3, route.value->>4)
        AND o.unsettled > 0
     ORDER BY leased_until LIMIT 1),
    (SELECT until FROM "main"."outbox_outages" AS outage
     WHERE outage.topic = route.value->>0 AND outage.subscriber = replace(route.value->>1, '(unnamed)', '')),
    {{is_paused(route.value->>0, route.value->>1)}},
    {{has_subscribers(route.value->>0, route.value->>1)}},
    EXISTS (SELECT 1 FROM "main"."outbox_lanes" AS l
        WHERE l.topic = route.value->>0 AND l.subscriber = route.value->>1 AND l.held_until > clock.now)
FROM json_each(?1) AS route,
    (SELECT {{now}} AS now) AS clock
ORDER BY route.key;

-- name: sizes
-- The sizes of the rows that `claim` would take, as a JSON array. `octet_length` does not read a payload.
SELECT json_group_array(bytes) FROM (
    SELECT {{bytes}} AS bytes FROM "main"."outbox" INDEXED BY "outbox_waiting"
    WHERE (topic, subscriber, lane, blocked_key, version, sealed, share) = (?1, ?2, 0, 0, ?3, ?4, ?5)
        AND state = 'pending' AND unsettled = 0 AND available_at <= ?6 AND NOT {{has_subscribers(?1, ?2)}}
    ORDER BY available_at, id
    LIMIT ?7);

-- name: claim
-- A search by rowid would be cheaper, but cannot be forced. With the statistics of a small table, SQLite would then scan a backlog.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET state = 'processing', attempts = min(attempts + 1, 2000000000), unsettled = 1, fencing_token = ?6, leased_until = ?7,
    claimed_by = ?10
WHERE id IN (
        SELECT id FROM "main"."outbox" INDEXED BY "outbox_waiting"
        WHERE (topic, subscriber, lane, blocked_key, version, sealed, share) = (?1, ?2, 0, 0, ?3, ?4, ?5)
            AND state = 'pending' AND unsettled = 0 AND available_at <= ?8
        ORDER BY available_at, id
        LIMIT ?9)
    AND state = 'pending' AND unsettled = 0;

-- name: claimed
SELECT {{claimed_columns}}
FROM "main"."outbox" INDEXED BY "outbox_leases"
WHERE (topic, subscriber, lane, blocked_key, version, sealed, share) = (?1, ?2, 0, 0, ?3, ?4, ?5)
    AND unsettled > 0 AND fencing_token = ?6 AND leased_until = ?7;

-- name: claimed_at_once
-- Returns the small claimed rows as one JSON text. Otherwise each value passes separately from SQLite's thread to the relay's, which
-- costs as much as the claim itself.
SELECT json_group_array(json_array({{claimed_columns}})),
    count(*)
FROM "main"."outbox" INDEXED BY "outbox_leases"
WHERE (topic, subscriber, lane, blocked_key, version, sealed, share) = (?1, ?2, 0, 0, ?3, ?4, ?5)
    AND unsettled > 0 AND fencing_token = ?6 AND leased_until = ?7
    AND length(payload) + ifnull(length(headers), 0) + ifnull(length(key), 0) <= 2000;

-- name: expired
SELECT id, attempts, unsettled, {{bytes}} FROM "main"."outbox" INDEXED BY "outbox_leases"
WHERE (topic, subscriber, lane, blocked_key, version, sealed, share) = (?1, ?2, 0, 0, ?3, ?4, ?5)
    AND unsettled > 0 AND state IN ('pending', 'processing') AND leased_until <= min({{now}}, ifnull(?7, 253402300799999))
ORDER BY leased_until, id
LIMIT ?6;

-- name: reclaim
-- Binds a JSON object that maps each id to its new `unsettled` value.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET state = 'processing', attempts = min(attempts + 1, 2000000000),
    unsettled = min(json_extract(?1, '$."' || id || '"'), 2000000000), fencing_token = ?2, claimed_by = ?4,
    leased_until = {{now}} + ?3
WHERE id IN (SELECT key FROM json_each(?1)) AND unsettled > 0 AND state IN ('pending', 'processing')
    AND leased_until <= {{now}}
RETURNING {{claimed_columns}}, {{now}};

-- name: dead_letter
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET state = 'dead', unsettled = 0, fencing_token = NULL, leased_until = NULL, settled_at = {{now}},
    errors = {{append_error(attempts, ?2)}}
WHERE id IN (SELECT value FROM json_each(?1)) AND unsettled > 0 AND state IN ('pending', 'processing')
    AND leased_until <= {{now}}
RETURNING id;
