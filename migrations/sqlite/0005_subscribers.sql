-- Who has the messages of a topic, where several have them, each for itself.
CREATE TABLE "main"."outbox_subscribers" (
    "topic" TEXT NOT NULL,
    -- Empty for the handler without a name.
    "name" TEXT NOT NULL,
    "since" INTEGER NOT NULL DEFAULT (CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)),
    PRIMARY KEY ("topic", "name")
);

-- Relays that know less than version 5 would give such a message to one handler, and delete it. So the topic is paused for
-- them, and this keeps that pause for as long as there is a subscriber.
CREATE TRIGGER "main"."outbox_subscribed" BEFORE DELETE ON "outbox_paused"
WHEN EXISTS (SELECT 1 FROM "outbox_subscribers" WHERE "topic" = old."topic")
BEGIN
    SELECT RAISE(ABORT, 'the topic has subscribers; `outbox unsubscribe` ends that');
END;
