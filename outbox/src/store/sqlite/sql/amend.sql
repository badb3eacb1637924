-- name: cancel_by_id
-- ?2 is NULL when the message is identified by id.
DELETE FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE instr(topic, '/') = 0 AND instr(topic, '@') = 0 AND state = 'pending' AND id = ifnull(?1, ?2);

-- name: cancel_by_dedup_key
DELETE FROM "main"."outbox" INDEXED BY "outbox_dedup"
WHERE state = 'pending' AND topic = ?1 AND dedup_key = ?2;

-- name: reschedule_by_id
-- An unsettled row is due at `leased_until`, so that column moves too. If the message has an expiry, it counts from the new due
-- time.
UPDATE "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
SET available_at = ifnull(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + ?3,
    max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), ?4)),
        leased_until = CASE WHEN unsettled > 0
            THEN ifnull(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + ?3,
                max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), ?4)) END,
        headers = iif(instr(headers, '"outbox-expires"') > 0, json_replace(headers, '$."outbox-expires"',
            (max(ifnull(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + ?3,
                max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), ?4)) - created_at, 0) / 1000.0)
                || '+' || substr(json_extract(headers, '$."outbox-expires"'),
                    instr(json_extract(headers, '$."outbox-expires"'), '+') + 1)), headers)
WHERE instr(topic, '/') = 0 AND state = 'pending' AND id = ifnull(?1, ?2);

-- name: reschedule_by_dedup_key
UPDATE "main"."outbox" INDEXED BY "outbox_dedup"
SET available_at = ifnull(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + ?3,
    max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), ?4)),
        leased_until = CASE WHEN unsettled > 0
            THEN ifnull(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + ?3,
                max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), ?4)) END,
        headers = iif(instr(headers, '"outbox-expires"') > 0, json_replace(headers, '$."outbox-expires"',
            (max(ifnull(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER) + ?3,
                max(CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER), ?4)) - created_at, 0) / 1000.0)
                || '+' || substr(json_extract(headers, '$."outbox-expires"'),
                    instr(json_extract(headers, '$."outbox-expires"'), '+') + 1)), headers)
WHERE state = 'pending' AND topic = ?1 AND dedup_key = ?2;

-- name: state_by_id
SELECT state, topic FROM "main"."outbox" INDEXED BY "sqlite_autoindex_outbox_1"
WHERE id = ifnull(?1, ?2);

-- name: state_by_dedup_key
SELECT state, topic FROM "main"."outbox" INDEXED BY "outbox_dedup"
WHERE topic = ?1 AND dedup_key = ?2;
