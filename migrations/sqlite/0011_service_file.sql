-- Adds the column in which a relay registers its service file. The message table is not changed.

ALTER TABLE "main"."outbox_relays" ADD COLUMN "service_file" TEXT CHECK (typeof("service_file") IN ('text', 'null'));
