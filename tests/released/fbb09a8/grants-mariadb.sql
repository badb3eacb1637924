-- Publishing. UPDATE is needed for dedup keys and for ids that you choose. To cancel or reschedule, you need UPDATE and DELETE.
GRANT SELECT, INSERT, UPDATE ON `outbox` TO app;
-- Running a relay
GRANT SELECT, UPDATE, DELETE ON `outbox` TO relay;
GRANT SELECT ON `outbox_history` TO relay;
GRANT SELECT ON `outbox_settings` TO relay;
GRANT SELECT ON `outbox_pauses` TO relay;
GRANT SELECT ON `outbox_outages` TO relay;
GRANT SELECT ON `outbox_subscribers` TO relay;
GRANT SELECT ON `outbox_lanes` TO relay;
GRANT SELECT, INSERT, UPDATE ON `outbox_topics` TO relay;
GRANT SELECT, INSERT, UPDATE, DELETE ON `outbox_relays` TO relay;
-- A relay that writes the traffic history
GRANT SELECT, INSERT, UPDATE, DELETE ON `outbox_traffic` TO relay;
-- A relay with a retention, an ordered topic or an inbox
GRANT SELECT, INSERT, UPDATE ON `outbox_locks` TO relay;
GRANT INSERT, UPDATE ON `outbox_lanes` TO relay;
GRANT SELECT, DELETE ON `outbox_discarded` TO relay;
-- A relay that serves a topic with subscribers
GRANT INSERT ON `outbox` TO relay;
GRANT INSERT, UPDATE ON `outbox_subscribers` TO relay;
-- A relay with sources
GRANT INSERT ON `outbox` TO relay;
GRANT SELECT, INSERT, UPDATE ON `outbox_sources` TO relay;
GRANT SELECT, INSERT, DELETE ON `outbox_received` TO relay;
-- A relay with recurring messages
GRANT INSERT ON `outbox` TO relay;
GRANT SELECT, INSERT, UPDATE ON `outbox_schedules` TO relay;
-- A relay whose handlers report when an outage will end
GRANT INSERT, UPDATE ON `outbox_outages` TO relay;
-- A relay that stores the name of its environment in the tables
GRANT INSERT ON `outbox_settings` TO relay;
-- A `Retention::inbox` of more than 30 days
GRANT INSERT, UPDATE ON `outbox_settings` TO relay;
-- Handlers that settle messages in their own transactions (Delivery::begin)
GRANT SELECT, UPDATE, DELETE ON `outbox` TO app;
-- Using an inbox, and the relay that purges it
GRANT SELECT, INSERT, UPDATE ON `outbox_inbox` TO app;
GRANT SELECT, DELETE ON `outbox_inbox` TO relay;
-- An operator, in addition to the relay's privileges
GRANT INSERT, UPDATE, DELETE ON `outbox_pauses` TO operator;
GRANT DELETE ON `outbox_outages` TO operator;
GRANT SELECT, INSERT, UPDATE, DELETE ON `outbox_discarded` TO operator;
GRANT INSERT ON `outbox_journal` TO operator;
-- An operator who repairs ordered topics
GRANT INSERT, UPDATE ON `outbox_lanes` TO operator;
-- An operator who ends subscriptions or replays messages
GRANT INSERT ON `outbox` TO operator;
GRANT INSERT, DELETE ON `outbox_subscribers` TO operator;
-- An operator who assigns the tables to an environment
GRANT INSERT, UPDATE ON `outbox_settings` TO operator;
-- An operator who queries the status view
GRANT SELECT ON `outbox_status` TO operator;
-- Reading the journal
GRANT SELECT ON `outbox_journal` TO auditor;
-- Erasing personal data, in addition to the operator's privileges
GRANT SELECT, UPDATE ON `outbox_journal` TO privacy;
-- A relay with a retention for the journal
GRANT SELECT, DELETE ON `outbox_journal` TO relay;
