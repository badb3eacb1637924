-- name: list
SELECT topic, subscriber, handler, reason, since, until FROM "public"."outbox_outages" WHERE until > statement_timestamp();

-- name: wait
INSERT INTO "public"."outbox_outages" AS outage (topic, subscriber, handler, reason, since, until)
VALUES ($1, $2, $3, $4, timestamptz 'epoch' + $5 * interval '1 microsecond', statement_timestamp() + $6 * interval '1 microsecond')
ON CONFLICT (topic, subscriber) DO UPDATE
SET handler = excluded.handler, reason = excluded.reason, since = excluded.since, until = excluded.until
WHERE outage.until < excluded.until;

-- name: end
-- A null subscriber ends all outages of the topic.
DELETE FROM "public"."outbox_outages" WHERE topic = $1 AND ($2::text IS NULL OR subscriber = $2) AND until > statement_timestamp();
