-- name: list
SELECT topic, ordered, has_unnamed_handler FROM `outbox_topics`;

-- name: unnamed
SELECT 1 FROM `outbox_topics` WHERE topic = ?1 AND has_unnamed_handler;

-- name: record
-- Locks the row even if no flag changes.
INSERT INTO `outbox_topics` (topic, ordered, has_unnamed_handler) VALUES (?1, ?2, ?3)
ON DUPLICATE KEY UPDATE ordered = (ordered OR ?2), has_unnamed_handler = (has_unnamed_handler OR ?3);

-- name: forget_order
UPDATE `outbox_topics` SET ordered = false WHERE topic = ?1 AND ordered;
