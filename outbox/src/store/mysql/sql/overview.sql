-- name: overview
-- Binds `[[topic, subscriber, watermarks], ...]`, the relay, and whether this is a poll. Returns the fields of `LaneOverview` for each
-- queue. `needs_probe` applies the test of `lane_may_have_work` to a lane without its keys' queues.
SELECT q.subscriber = '' AND (SELECT 1 FROM `outbox_subscribers` AS s WHERE s.topic = q.topic LIMIT 1),
    (SELECT CAST(BIT_OR(1 << (l.lane - 1)) AS SIGNED) FROM `outbox_lanes` AS l
        WHERE l.topic = q.topic AND l.subscriber = q.subscriber AND l.holder <> ?2 AND l.held_until > UTC_TIMESTAMP(6)),
    (SELECT CAST(BIT_OR(1 << (l.lane - 1)) AS SIGNED) FROM `outbox_lanes` AS l
        WHERE l.topic = q.topic AND l.subscriber = q.subscriber AND l.held_until <= UTC_TIMESTAMP(6)
            AND (SELECT 1 FROM `outbox_lanes` AS kept
                WHERE (kept.topic, kept.subscriber, kept.holder) = (l.topic, l.subscriber, l.holder)
                    AND kept.held_until > UTC_TIMESTAMP(6)
                LIMIT 1)),
    0,
    {{lane_may_have_work(q, 0)}}
    OR (SELECT 1 FROM `outbox_lanes` AS l
        WHERE l.topic = q.topic AND l.subscriber = q.subscriber AND l.holder = ?2 AND (
            SELECT IF(o.phase IN ('delivered', 'dead'), o.version * 64 + o.sealed * 32 + o.share, -1) FROM `outbox` AS o FORCE INDEX (route)
            WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (l.topic, l.subscriber, l.lane, l.lane * 0)
            ORDER BY /*!80001 o.topic, o.subscriber, o.lane, o.blocked_key, */ o.version, o.sealed, o.share, o.phase LIMIT 1
        ) <> (
            SELECT o.version * 64 + o.sealed * 32 + o.share FROM `outbox` AS o FORCE INDEX (route)
            WHERE (o.topic, o.subscriber, o.lane, o.blocked_key) = (l.topic, l.subscriber, l.lane, l.lane * 0)
            ORDER BY /*!80001 o.topic DESC, o.subscriber DESC, o.lane DESC, o.blocked_key DESC, */
                o.version DESC, o.sealed DESC, o.share DESC LIMIT 1)
        LIMIT 1),
    ?3 AND (SELECT 1 FROM `outbox_lanes` AS l
        WHERE l.topic = q.topic AND l.subscriber = q.subscriber AND l.holder = ?2 AND {{lane_may_have_work(l, l.lane)}}
        LIMIT 1)
FROM (SELECT listed.n, {{ascii(listed.topic)}} AS topic, {{ascii(listed.subscriber)}} AS subscriber
    FROM JSON_TABLE(?1, '$[*]' COLUMNS (n FOR ORDINALITY, topic VARCHAR(255) PATH '$[0]', subscriber VARCHAR(255) PATH '$[1]')) AS listed
) AS q
ORDER BY q.n;
