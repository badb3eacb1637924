-- Who has the messages of a topic, where several have them, each for itself. Who has no subscribers needs no rights here.
--
-- Relays that know less than version 5 would give such a message to one handler, and delete it. So the topic is paused for
-- them, and the database keeps that pause for as long as there is a subscriber.
CREATE TABLE "public"."outbox_subscribers" (
    "topic" text COLLATE "C" NOT NULL
        CONSTRAINT "ended by: outbox unsubscribe" REFERENCES "public"."outbox_paused" ("topic"),
    -- Empty for the handler without a name.
    "name" text COLLATE "C" NOT NULL,
    "since" timestamptz NOT NULL DEFAULT clock_timestamp(),
    PRIMARY KEY ("topic", "name")
);
