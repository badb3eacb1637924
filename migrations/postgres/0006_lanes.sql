-- What the holder of a lane has in hand: the messages of an ordered topic are not written for each claim. Relays that know of no
-- lanes leave these columns alone.
ALTER TABLE "public"."outbox_duties"
    -- Drawn anew whenever the lane was put in order, after its last holder.
    ADD COLUMN "token" uuid,
    ADD COLUMN "in_hand" uuid[],
    ADD COLUMN "leased_until" timestamptz;

-- Random ids can't be compressed.
ALTER TABLE "public"."outbox_duties" ALTER COLUMN "in_hand" SET STORAGE EXTERNAL;
