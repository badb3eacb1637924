-- Adds the column in which a relay registers its service file. The message table is not changed.

ALTER TABLE "public"."outbox_relays" ADD COLUMN "service_file" text;
