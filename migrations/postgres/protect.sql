-- Gives the tables that migration <<version>> has created the protection of the older tables. A role keeps a default privilege only if it
-- also has that privilege on the table's models. The first model also provides the row-level security.
DO $$
DECLARE
    is_switched CONSTANT boolean := EXISTS (SELECT FROM "public"."outbox_history" WHERE "version" = 8);
    messages CONSTANT regclass := '"public"."outbox"';
    relays CONSTANT regclass := '"public"."outbox_relays"';
    -- Migration 8 removes these two.
    paused CONSTANT regclass := coalesce(to_regclass('"public"."outbox_paused"'), relays);
    duties CONSTANT regclass := coalesce(to_regclass('"public"."outbox_duties"'), relays);
    added record;
    rule record;
BEGIN
    FOR added IN SELECT listed.*, own.oid::regclass AS id, own.relkind, own.relowner, own.relacl,
            model.relrowsecurity AS is_secured, model.relforcerowsecurity AS is_forced
        FROM (VALUES
            (2, '"public"."outbox_paused"', ARRAY[relays]),
            (2, '"public"."outbox_duties"', ARRAY[relays]),
            (2, '"public"."outbox_discarded"', ARRAY[relays, messages]),
            (4, '"public"."outbox_journal"', ARRAY[to_regclass('"public"."outbox_discarded"'), messages]),
            (5, '"public"."outbox_subscribers"', ARRAY[paused]),
            (7, '"public"."outbox_pauses"', ARRAY[paused]),
            (7, '"public"."outbox_outages"', ARRAY[paused]),
            (7, '"public"."outbox_settings"', ARRAY[paused]),
            (7, '"public"."outbox_topics"', ARRAY[relays]),
            (7, '"public"."outbox_lanes"', ARRAY[duties]),
            (7, '"public"."outbox_schedules"', ARRAY[duties]),
            (7, '"public"."outbox_locks"', ARRAY[duties]),
            (8, CASE WHEN is_switched THEN pg_get_serial_sequence('"public"."outbox"', 'seq') END, ARRAY[messages]),
            (9, '"public"."outbox_status"', ARRAY[messages]),
            (10, '"public"."outbox_sources"', ARRAY[relays]),
            (10, '"public"."outbox_received"', ARRAY[relays]),
            (12, '"public"."outbox_traffic"', ARRAY[relays]),
            (14, '"public"."outbox_clock"', ARRAY[messages])
        ) AS listed (migration, name, models)
        JOIN pg_class AS own ON own.oid = to_regclass(listed.name)
        JOIN pg_class AS model ON model.oid = listed.models[1]
        WHERE migration = <<version>>
    LOOP
        FOR rule IN SELECT privilege_type, CASE grantee WHEN 0 THEN 'public' ELSE pg_get_userbyid(grantee) END AS role
            FROM aclexplode(added.relacl)
            WHERE grantee <> added.relowner AND (grantee, privilege_type) IN (
                SELECT given.grantee, given.privilege_type FROM pg_default_acl, aclexplode(defaclacl) AS given
                WHERE defaclnamespace IN (0, '"public"'::regnamespace))
        LOOP
            -- Row-level security does not cover a sequence, or a view before Postgres 15. Only a backup needs to read the sequence.
            IF (CASE
                WHEN added.relkind = 'S' AND rule.privilege_type <> 'SELECT' THEN true
                WHEN added.relkind = 'v' AND added.is_secured AND current_setting('server_version_num')::int < 150000 THEN true
                ELSE EXISTS (SELECT FROM unnest(added.models) AS model WHERE NOT has_table_privilege(rule.role, model, rule.privilege_type))
            END) THEN
                EXECUTE format('REVOKE %s ON %s FROM %I', rule.privilege_type, added.id, rule.role);
            END IF;
        END LOOP;

        CONTINUE WHEN added.relkind <> 'r' OR NOT added.is_secured OR added.migration = 7 AND is_switched;
        EXECUTE format('ALTER TABLE %s ENABLE ROW LEVEL SECURITY', added.id);
        -- Migration 8 fills the tables of migration 7, and then gives them their policies.
        CONTINUE WHEN added.migration = 7 OR EXISTS (SELECT FROM pg_policy WHERE polrelid = added.id);
        IF added.is_forced THEN
            EXECUTE format('ALTER TABLE %s FORCE ROW LEVEL SECURITY', added.id);
        END IF;
        BEGIN
            FOR rule IN SELECT * FROM pg_policy WHERE polrelid = added.models[1] LOOP
                EXECUTE format('CREATE POLICY %I ON %s AS %s FOR %s TO %s %s %s', rule.polname, added.id,
                    CASE WHEN rule.polpermissive THEN 'PERMISSIVE' ELSE 'RESTRICTIVE' END,
                    CASE rule.polcmd WHEN 'r' THEN 'SELECT' WHEN 'a' THEN 'INSERT' WHEN 'w' THEN 'UPDATE' WHEN 'd' THEN 'DELETE'
                        ELSE 'ALL' END,
                    (SELECT string_agg(CASE member WHEN 0 THEN 'PUBLIC' ELSE member::regrole::text END, ', ')
                        FROM unnest(rule.polroles) AS member),
                    'USING (' || pg_get_expr(rule.polqual, rule.polrelid) || ')',
                    'WITH CHECK (' || pg_get_expr(rule.polwithcheck, rule.polrelid) || ')');
            END LOOP;
        EXCEPTION WHEN undefined_column OR undefined_table OR undefined_function THEN
            RAISE WARNING 'the policies of % do not fit %, so row-level security hides its rows until you create policies for it',
                added.models[1], added.id;
        END;
    END LOOP;
END
$$;
