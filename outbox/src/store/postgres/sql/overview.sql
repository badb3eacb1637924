-- name: overview
-- Binds `[[topic, subscriber, watermarks], ...]`, the relay, and whether this is a poll.
-- Returns the fields of `LaneOverview` for each queue.
--
-- An unwritten row that its lane lists as in flight is not waiting. A long list is ignored, because each row would be compared with all
-- of it. Most queues have no written rows and no dead letters, which `has` finds out once for all lanes. Between polls, the lanes of
-- an empty queue are not read. That check is skipped for a queue with watermarks, because it would scan the dead entries before them.
SELECT $3 AND q.subscriber = '' AND (SELECT true FROM "public"."outbox_subscribers" AS s WHERE s.topic = q.topic LIMIT 1),
    lanes.taken, lanes.surplus, lanes.unwritten,
    has.written_from = 0 OR lanes.needs_probe OR (SELECT true FROM "public"."outbox" AS o
        WHERE {{queue_hash_is(q.topic, q.subscriber)}} AND o.lane = 0 AND o.unsettled > 0
        ORDER BY o.blocked_key LIMIT 1),
    lanes.needs_listing
FROM (SELECT (queue->>0) COLLATE "C" AS topic, (queue->>1) COLLATE "C" AS subscriber, nullif(queue->2, 'null') AS watermarks, n
    FROM jsonb_array_elements($1::text::jsonb) WITH ORDINALITY AS listed (queue, n) ORDER BY n) AS q,
LATERAL (
    SELECT (SELECT o.lane FROM "public"."outbox" AS o
            WHERE {{queue_hash_is(q.topic, q.subscriber)}} AND {{is_waiting}}
            ORDER BY o.lane LIMIT 1) AS written_from,
        (SELECT o.lane FROM "public"."outbox" AS o
            WHERE (o.topic COLLATE "C", o.subscriber) = (q.topic, q.subscriber) AND o.lane > 0 AND o.state = 'dead' AND $3
            ORDER BY o.lane LIMIT 1) AS dead_from
    OFFSET 0) AS has,
LATERAL (
    SELECT sum(1 << l.lane - 1) FILTER (WHERE l.holder <> $2 AND l.held_until > statement_timestamp()) AS taken,
        sum(1 << l.lane - 1) FILTER (WHERE l.held_until <= statement_timestamp() AND (
            SELECT true FROM "public"."outbox_lanes" AS kept
            WHERE (kept.topic, kept.subscriber, kept.holder) = (l.topic, l.subscriber, l.holder)
                AND kept.held_until > statement_timestamp()
            LIMIT 1)) AS surplus,
        sum(1 << l.lane - 1) FILTER (WHERE l.holder = $2 AND (
            SELECT true FROM "public"."outbox" AS o
            WHERE (o.topic COLLATE "C", o.subscriber, o.lane) = (l.topic, l.subscriber, l.lane)
                AND o.state = 'pending' AND o.fencing_token IS NOT NULL
                AND o.available_at >= timestamptz 'epoch' + coalesce((q.watermarks->(l.lane - 1))::bigint, 0) * interval '1 microsecond'
                AND (cardinality(l.in_flight) <= 100 AND o.id = ANY(l.in_flight)) IS NOT TRUE
            ORDER BY o.available_at LIMIT 1)) AS unwritten,
        bool_or(l.holder = $2 AND (l.lane >= has.written_from) IS TRUE AND (
            SELECT true FROM "public"."outbox" AS o
            WHERE {{queue_hash_is(l.topic, l.subscriber)}} AND (o.lane, o.blocked_key) = (l.lane, 0) AND {{is_waiting}}
            ORDER BY o.version LIMIT 1)) AS needs_probe,
        bool_or($3 AND l.holder = $2 AND (
            (l.lane >= has.written_from) IS TRUE AND (
                SELECT true FROM "public"."outbox" AS o
                WHERE {{queue_hash_is(l.topic, l.subscriber)}} AND o.lane = l.lane AND {{is_waiting}}
                ORDER BY o.blocked_key LIMIT 1)
            OR (l.lane >= has.dead_from) IS TRUE AND (
                (SELECT o.blocked_key < 0 FROM "public"."outbox" AS o
                    WHERE (o.topic COLLATE "C", o.subscriber, o.lane) = (l.topic, l.subscriber, l.lane) AND o.state = 'dead'
                    ORDER BY o.blocked_key LIMIT 1)
                OR (SELECT true FROM "public"."outbox" AS o
                    WHERE (o.topic COLLATE "C", o.subscriber, o.lane) = (l.topic, l.subscriber, l.lane) AND o.state = 'dead'
                        AND o.blocked_key > 0
                    ORDER BY o.blocked_key LIMIT 1))
        )) AS needs_listing
    FROM "public"."outbox_lanes" AS l
    WHERE (l.topic, l.subscriber) = (q.topic, q.subscriber)
        AND ($3 OR q.watermarks IS NOT NULL OR has.written_from > 0 OR (
            SELECT true FROM "public"."outbox" AS o
            WHERE (o.topic COLLATE "C", o.subscriber) = (q.topic, q.subscriber) AND o.state = 'pending' AND o.fencing_token IS NOT NULL
            ORDER BY o.lane LIMIT 1))) AS lanes
ORDER BY q.n;
