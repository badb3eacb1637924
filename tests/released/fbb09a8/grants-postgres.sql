-- If the outbox has its own schema, use that in place of public, here and below.
GRANT USAGE ON SCHEMA public TO app;
GRANT USAGE ON SCHEMA public TO relay;
-- Publisher. To cancel or reschedule messages, it also needs UPDATE and DELETE.
GRANT SELECT, INSERT ON public.outbox TO app;
-- Every relay.
GRANT SELECT, UPDATE, DELETE ON public.outbox TO relay;
GRANT SELECT ON public.outbox_history, public.outbox_settings, public.outbox_pauses, public.outbox_outages TO relay;
GRANT SELECT ON public.outbox_subscribers, public.outbox_lanes TO relay;
GRANT SELECT, INSERT, UPDATE ON public.outbox_topics TO relay;
GRANT SELECT, INSERT, UPDATE, DELETE ON public.outbox_relays TO relay;
-- A relay that writes the traffic history. Without this grant, it logs a warning.
GRANT SELECT, INSERT, UPDATE, DELETE ON public.outbox_traffic TO relay;
-- A relay with a retention, an ordered topic or an inbox.
GRANT SELECT, INSERT, UPDATE ON public.outbox_locks TO relay;
GRANT INSERT, UPDATE ON public.outbox_lanes TO relay;
GRANT SELECT, DELETE ON public.outbox_discarded TO relay;
-- A relay that serves a topic with subscribers.
GRANT INSERT ON public.outbox TO relay;
GRANT INSERT, UPDATE ON public.outbox_subscribers TO relay;
-- A relay with sources.
GRANT INSERT ON public.outbox TO relay;
GRANT SELECT, INSERT, UPDATE ON public.outbox_sources TO relay;
GRANT SELECT, INSERT, DELETE ON public.outbox_received TO relay;
-- A relay with schedules.
GRANT INSERT ON public.outbox TO relay;
GRANT SELECT, INSERT, UPDATE ON public.outbox_schedules TO relay;
-- A relay whose handlers report a dependency as unavailable until a given time.
GRANT INSERT, UPDATE ON public.outbox_outages TO relay;
-- A relay that stores the name of its environment in the tables.
GRANT INSERT ON public.outbox_settings TO relay;
-- A relay with a `Retention::inbox` of more than 30 days.
GRANT INSERT, UPDATE ON public.outbox_settings TO relay;
-- Handlers that settle messages in their own transactions with Delivery::begin.
GRANT SELECT, UPDATE, DELETE ON public.outbox TO app;
-- A program that receives into an inbox, and the relay that purges the inbox.
GRANT SELECT, INSERT, UPDATE ON public.outbox_inbox TO app;
GRANT SELECT, DELETE ON public.outbox_inbox TO relay;
-- Every operator, in addition to the relay's privileges.
GRANT SELECT, INSERT, UPDATE, DELETE ON public.outbox_pauses, public.outbox_discarded TO operator;
GRANT DELETE ON public.outbox_outages TO operator;
GRANT INSERT ON public.outbox_journal TO operator;
-- An operator who repairs ordered topics.
GRANT INSERT, UPDATE ON public.outbox_lanes TO operator;
-- An operator who ends subscriptions or replays messages.
GRANT INSERT ON public.outbox TO operator;
GRANT INSERT, DELETE ON public.outbox_subscribers TO operator;
-- An operator who assigns the tables to an environment.
GRANT INSERT, UPDATE ON public.outbox_settings TO operator;
-- An operator who queries the status view.
GRANT SELECT ON public.outbox_status TO operator;
-- Reading the journal.
GRANT SELECT ON public.outbox_journal TO auditor;
-- Erasing personal data, in addition to the operator's privileges.
GRANT SELECT, UPDATE ON public.outbox_journal TO privacy;
-- A relay with a retention for the journal.
GRANT SELECT, DELETE ON public.outbox_journal TO relay;
