-- name: status
-- Aurora marks its readers with `innodb_read_only`. `read_only` is compared as text, because MariaDB 12 makes it an enumeration.
SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)), @@global.innodb_read_only <> 0 AS `is_replica`,
    CAST(@@global.read_only AS BINARY) NOT IN ('0', 'OFF') AS `read_only`,
    /*M! @@global.tx_read_only */ /*!80017 @@global.transaction_read_only */ <> 0 AS `transaction_read_only`;
