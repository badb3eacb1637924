-- name: list
SELECT topic, ordered, has_unnamed_handler, order_group, received, services FROM `outbox_topics`;

-- name: record
-- Binds `[[topic, ordered, has_unnamed_handler, order_group], ...]`, with 0 or 1 for a flag and '' for no group. Locks the rows in that
-- order, even if nothing changes.
INSERT INTO `outbox_topics` (topic, ordered, has_unnamed_handler, order_group)
SELECT e_topic, e_ordered, e_unnamed, IF(LENGTH(e_group) > 0, e_group, NULL)
FROM JSON_TABLE(?1, '$[*]' COLUMNS (
    e_topic VARCHAR(255) PATH '$[0]', e_ordered INT PATH '$[1]', e_unnamed INT PATH '$[2]', e_group VARCHAR(255) PATH '$[3]')) AS e
ON DUPLICATE KEY UPDATE ordered = (ordered OR VALUES(ordered)),
    has_unnamed_handler = (has_unnamed_handler OR VALUES(has_unnamed_handler)), order_group = IFNULL(order_group, VALUES(order_group));

-- name: forget_order
UPDATE `outbox_topics` SET ordered = false, order_group = NULL WHERE topic = ?1 AND ordered;

-- name: leave_group
UPDATE `outbox_topics` SET order_group = NULL WHERE topic = ?1 AND order_group IS NOT NULL;

-- name: members
-- Returns the other topics of a topic's group.
SELECT other.topic FROM `outbox_topics` AS own
JOIN `outbox_topics` AS other ON other.order_group = own.order_group AND other.topic <> own.topic
WHERE own.topic = ?1;

-- name: set_services
-- Binds `[[topic, services], ...]`, with the entries as a text. The rows exist, and the caller has locked the row `*`.
INSERT INTO `outbox_topics` (topic, services)
SELECT e_topic, e_services
FROM JSON_TABLE(?1, '$[*]' COLUMNS (e_topic VARCHAR(255) PATH '$[0]', e_services LONGTEXT CHARACTER SET utf8mb4 PATH '$[1]')) AS e
ON DUPLICATE KEY UPDATE services = VALUES(services);

-- name: forget_unnamed_handler
UPDATE `outbox_topics` SET has_unnamed_handler = false WHERE topic = ?1;
