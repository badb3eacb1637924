-- Adds the traffic history, and the columns in which a relay describes itself. The message table is not changed.

-- One row for each minute and queue that had traffic or a backlog. The row with an empty topic records that a relay ran in that minute.
CREATE TABLE "public"."outbox_traffic" (
    "minute" timestamptz NOT NULL,
    "topic" text COLLATE "C" NOT NULL,
    "subscriber" text COLLATE "C" NOT NULL DEFAULT '',
    "delivered" bigint NOT NULL DEFAULT 0,
    "failed" bigint NOT NULL DEFAULT 0,
    "delay_ms" bigint NOT NULL DEFAULT 0,
    -- The messages that were due or in flight at `counted_at`, and whether the count stopped at its limit.
    "backlog" bigint NOT NULL DEFAULT 0,
    "backlog_capped" boolean NOT NULL DEFAULT false,
    "counted_at" timestamptz,
    PRIMARY KEY ("minute", "topic", "subscriber")
) WITH (fillfactor = 70);

ALTER TABLE "public"."outbox_relays"
    ADD COLUMN "host" text, ADD COLUMN "build" text, ADD COLUMN "endpoints" jsonb, ADD COLUMN "activity" jsonb;

-- The history gets the grants of the table of relays, so existing roles can use it. The owner of the message table must be able to run
-- later migrations.
DO $$
DECLARE
    owner CONSTANT regrole := relowner FROM pg_class WHERE oid = '"public"."outbox"'::regclass;
    rule record;
BEGIN
    FOR rule IN SELECT granted.* FROM pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner))) AS granted
        WHERE oid = '"public"."outbox_relays"'::regclass
    LOOP
        EXECUTE format('GRANT %s ON "public"."outbox_traffic" TO %s', rule.privilege_type,
            CASE rule.grantee WHEN 0 THEN 'PUBLIC' ELSE rule.grantee::regrole::text END);
    END LOOP;
    -- Grants that row-level security restricts must not become unrestricted.
    IF (SELECT relrowsecurity FROM pg_class WHERE oid = '"public"."outbox_relays"'::regclass) THEN
        ALTER TABLE "public"."outbox_traffic" ENABLE ROW LEVEL SECURITY;
    END IF;
    BEGIN
        EXECUTE format('ALTER TABLE "public"."outbox_traffic" OWNER TO %s', owner);
    EXCEPTION WHEN insufficient_privilege THEN
        -- The owner may not create tables in this schema.
    END;
END
$$;
