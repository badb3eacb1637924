/*M!999999\- enable the sandbox mode */ 

/*!40101 SET @OLD_CHARACTER_SET_CLIENT=@@CHARACTER_SET_CLIENT */;
/*!40101 SET @OLD_CHARACTER_SET_RESULTS=@@CHARACTER_SET_RESULTS */;
/*!40101 SET @OLD_COLLATION_CONNECTION=@@COLLATION_CONNECTION */;
/*!40101 SET NAMES utf8mb4 */;
/*!40103 SET @OLD_TIME_ZONE=@@TIME_ZONE */;
/*!40103 SET TIME_ZONE='+00:00' */;
/*!40014 SET @OLD_UNIQUE_CHECKS=@@UNIQUE_CHECKS, UNIQUE_CHECKS=0 */;
/*!40014 SET @OLD_FOREIGN_KEY_CHECKS=@@FOREIGN_KEY_CHECKS, FOREIGN_KEY_CHECKS=0 */;
/*!40101 SET @OLD_SQL_MODE=@@SQL_MODE, SQL_MODE='NO_AUTO_VALUE_ON_ZERO' */;
/*!40111 SET @OLD_SQL_NOTES=@@SQL_NOTES, SQL_NOTES=0 */;
DROP TABLE IF EXISTS `outbox`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox` (
  `id` binary(16) NOT NULL DEFAULT unhex(replace(uuid(),'-','')),
  `topic` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `version` int(11) NOT NULL DEFAULT 1 CHECK (`version` >= 1),
  `key` varchar(1024) DEFAULT NULL,
  `payload` longtext NOT NULL CHECK (json_valid(`payload`)),
  `headers` longtext DEFAULT NULL CHECK (`headers` is null or json_valid(`headers`) and json_type(`headers`) = 'OBJECT'),
  `state` enum('pending','processing','delivered','dead') NOT NULL DEFAULT 'pending',
  `attempts` int(11) NOT NULL DEFAULT 0 CHECK (`attempts` between 0 and 2000000000),
  `unsettled` int(11) NOT NULL DEFAULT 0 CHECK (`unsettled` between 0 and 2000000000),
  `token` binary(16) DEFAULT NULL,
  `available_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  `leased_until` datetime(6) DEFAULT NULL,
  `dedup_key` varbinary(1024) DEFAULT NULL,
  `errors` longtext NOT NULL DEFAULT '[]' CHECK (json_valid(`errors`) and json_type(`errors`) = 'ARRAY'),
  `redrives` int(11) NOT NULL DEFAULT 0 CHECK (`redrives` between 0 and 2000000000),
  `created_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  `settled_at` datetime(6) DEFAULT NULL,
  `phase` enum('pending','leased','processing','delivered','dead') GENERATED ALWAYS AS (if(`unsettled` > 0 and `state` in ('pending','processing'),'leased',`state`)) STORED,
  `phase_at` datetime(6) GENERATED ALWAYS AS (case when `unsettled` > 0 and `state` in ('pending','processing') then `leased_until` when `state` = 'pending' then if(year(`available_at`),`available_at`,NULL) else coalesce(`settled_at`,if(year(`created_at`),`created_at`,NULL)) end) STORED,
  `died_at` datetime(6) GENERATED ALWAYS AS (if(`state` = 'dead',coalesce(`settled_at`,if(year(`created_at`),`created_at`,NULL)),NULL)) STORED,
  `subscriber` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT '',
  `lane` smallint(6) NOT NULL DEFAULT 0,
  `blocked_key` bigint(20) NOT NULL DEFAULT 0,
  `sealed` tinyint(1) NOT NULL DEFAULT 0,
  `share` smallint(6) NOT NULL DEFAULT 0,
  `seq` bigint(20) NOT NULL DEFAULT (uuid_short() & 72057594037927935),
  `fencing_token` binary(16) DEFAULT NULL,
  `claimed_by` binary(16) DEFAULT NULL,
  `retry_at` datetime(6) DEFAULT NULL,
  `message_id` binary(16) DEFAULT NULL,
  `copies` int(11) DEFAULT NULL,
  `subscribers_as_of` datetime(6) DEFAULT NULL,
  `expires_from` datetime(6) DEFAULT NULL,
  `expires_after_ms` bigint(20) DEFAULT NULL,
  `on_expiry` varchar(16) CHARACTER SET ascii COLLATE ascii_bin DEFAULT NULL,
  `late_replacements` int(11) DEFAULT NULL,
  `dedup_window_ms` bigint(20) DEFAULT NULL,
  `remembered_until` datetime(6) DEFAULT NULL,
  `erased_at` datetime(6) DEFAULT NULL,
  `source` varchar(255) CHARACTER SET ascii COLLATE ascii_bin DEFAULT NULL,
  `source_id` varchar(512) DEFAULT NULL,
  `reconvert` tinyint(1) DEFAULT NULL,
  PRIMARY KEY (`id`),
  UNIQUE KEY `dedup` (`topic`,`dedup_key`,`subscriber` DESC),
  KEY `died` (`died_at`,`id`),
  KEY `route` (`topic`,`subscriber`,`lane`,`blocked_key`,`version`,`sealed`,`share`,`phase`,`phase_at`,`seq`,`id`),
  KEY `copies` (`message_id`),
  KEY `remembered` (`remembered_until`),
  CONSTRAINT `CONSTRAINT_1` CHECK (`state` in ('pending','processing','delivered','dead')),
  CONSTRAINT `CONSTRAINT_2` CHECK (`available_at` between '1970-01-01' and '9999-12-31'),
  CONSTRAINT `CONSTRAINT_3` CHECK (`created_at` between '1970-01-01' and '9999-12-31'),
  CONSTRAINT `CONSTRAINT_4` CHECK (`leased_until` between '1970-01-01' and '9999-12-31'),
  CONSTRAINT `CONSTRAINT_5` CHECK (`settled_at` between '1970-01-01' and '9999-12-31'),
  CONSTRAINT `CONSTRAINT_6` CHECK (`unsettled` = 0 or `leased_until` is not null)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_nopad_bin ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox` WRITE;
/*!40000 ALTER TABLE `outbox` DISABLE KEYS */;
INSERT INTO `outbox` VALUES
(0x01A2B12F11147147B01B1A35814B9DAC,'orders.placed',1,'ann','{\"who\":\"ann\",\"n\":1}','{\"shop\":\"a\"}','delivered',1,0,NULL,'2026-12-26 07:09:41.525599',NULL,0x6B2D616E6E,'[]',0,'2026-12-26 07:09:41.525599','2026-12-26 07:09:41.872623','delivered','2026-12-26 07:09:41.872623',NULL,'',0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F1117712B971BCCA699527ABF,'users.joined',1,'ann','{\"who\":\"ann\",\"n\":1}',NULL,'delivered',1,0,NULL,'2026-12-26 07:09:41.528616',NULL,NULL,'[]',0,'2026-12-26 07:09:41.528616','2026-12-26 07:09:41.878506','delivered','2026-12-26 07:09:41.878506',NULL,'mailer',0,0,0,0,0,NULL,NULL,NULL,0x01A2B12F1117712B971BCCA699527ABF,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F1117712BA87F635271379A29,'users.joined',1,'ann','{\"who\":\"ann\",\"n\":1}',NULL,'delivered',1,0,NULL,'2026-12-26 07:09:41.528616',NULL,NULL,'[]',0,'2026-12-26 07:09:41.528616','2026-12-26 07:09:41.878506','delivered','2026-12-26 07:09:41.878506',NULL,'search',0,0,0,0,0,NULL,NULL,NULL,0x01A2B12F1117712B971BCCA699527ABF,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F111C721FB474FF561E83A33E,'accounts.changed',1,'ann','{\"who\":\"ann\",\"n\":1}',NULL,'delivered',1,0,NULL,'2026-12-26 07:09:41.538697',NULL,NULL,'[]',0,'2026-12-26 07:09:41.538697','2026-12-26 07:09:42.153306','delivered','2026-12-26 07:09:42.153306',NULL,'',2,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F11247308951C30FBB915DB6B,'ledger.posted',1,'ann','{\"who\":\"ann\",\"n\":1}',NULL,'delivered',1,0,NULL,'2026-12-26 07:09:41.540853',NULL,NULL,'[]',0,'2026-12-26 07:09:41.540853','2026-12-26 07:09:43.437008','delivered','2026-12-26 07:09:43.437008',NULL,'audit',2,0,0,0,0,NULL,NULL,NULL,0x01A2B12F11247308951C30FBB915DB6B,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F11247308A99D3CCEF1D6E156,'ledger.posted',1,'ann','{\"who\":\"ann\",\"n\":1}',NULL,'delivered',1,0,NULL,'2026-12-26 07:09:41.540853',NULL,NULL,'[]',0,'2026-12-26 07:09:41.540853','2026-12-26 07:09:43.437008','delivered','2026-12-26 07:09:43.437008',NULL,'books',2,0,0,0,0,NULL,NULL,NULL,0x01A2B12F11247308951C30FBB915DB6B,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F1125729F837877BF33466037,'ledger.posted',1,'ann','{\"who\":\"ann\",\"n\":2}',NULL,'delivered',1,0,NULL,'2026-12-26 07:09:41.541644',NULL,NULL,'[]',0,'2026-12-26 07:09:41.541644','2026-12-26 07:09:43.437008','delivered','2026-12-26 07:09:43.437008',NULL,'books',2,0,0,0,0,NULL,NULL,NULL,0x01A2B12F1125729FAB1ABE131CAB1252,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F1125729FAB1ABE1219CD4EF1,'accounts.changed',1,'ann','{\"who\":\"ann\",\"n\":2}',NULL,'delivered',1,0,NULL,'2026-12-26 07:09:41.541299',NULL,NULL,'[]',0,'2026-12-26 07:09:41.541299','2026-12-26 07:09:42.153306','delivered','2026-12-26 07:09:42.153306',NULL,'',2,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F1125729FAB1ABE131CAB1252,'ledger.posted',1,'ann','{\"who\":\"ann\",\"n\":2}',NULL,'delivered',1,0,NULL,'2026-12-26 07:09:41.541644',NULL,NULL,'[]',0,'2026-12-26 07:09:41.541644','2026-12-26 07:09:43.437008','delivered','2026-12-26 07:09:43.437008',NULL,'audit',2,0,0,0,0,NULL,NULL,NULL,0x01A2B12F1125729FAB1ABE131CAB1252,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F1125729FAB1ABE141F742DAC,'accounts.changed',1,'ann','{\"who\":\"ann\",\"n\":3}',NULL,'delivered',1,0,NULL,'2026-12-26 07:09:41.541965',NULL,NULL,'[]',0,'2026-12-26 07:09:41.541965','2026-12-26 07:09:42.153306','delivered','2026-12-26 07:09:42.153306',NULL,'',2,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F1128748389298C25FDDEEAB8,'ledger.posted',1,'ann','{\"who\":\"ann\",\"n\":3}',NULL,'delivered',1,0,NULL,'2026-12-26 07:09:41.556471',NULL,NULL,'[]',0,'2026-12-26 07:09:41.556471','2026-12-26 07:09:43.437008','delivered','2026-12-26 07:09:43.437008',NULL,'books',2,0,0,0,0,NULL,NULL,NULL,0x01A2B12F11287483A842A98F2A6184E2,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F11287483A842A98F2A6184E2,'ledger.posted',1,'ann','{\"who\":\"ann\",\"n\":3}',NULL,'delivered',1,0,NULL,'2026-12-26 07:09:41.556471',NULL,NULL,'[]',0,'2026-12-26 07:09:41.556471','2026-12-26 07:09:43.437008','delivered','2026-12-26 07:09:43.437008',NULL,'audit',2,0,0,0,0,NULL,NULL,NULL,0x01A2B12F11287483A842A98F2A6184E2,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F113476CE83B09019ADDCD60D,'orders.placed',1,'fails','{\"who\":\"fails\",\"n\":1}','{\"shop\":\"a\"}','dead',1,0,NULL,'2026-12-26 07:09:41.559328',NULL,0x6B2D6661696C73,'[{\"attempt\": 1, \"at\": 1798268981877, \"text\": \"declined ✓\"}]',0,'2026-12-26 07:09:41.559328','2026-12-26 07:09:41.877207','dead','2026-12-26 07:09:41.877207','2026-12-26 07:09:41.877207','',0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F1138705087040C1EC48E4666,'users.joined',1,'fails','{\"who\":\"fails\",\"n\":1}',NULL,'delivered',1,0,NULL,'2026-12-26 07:09:41.561070',NULL,NULL,'[]',0,'2026-12-26 07:09:41.561070','2026-12-26 07:09:41.878506','delivered','2026-12-26 07:09:41.878506',NULL,'mailer',0,0,0,0,0,NULL,NULL,NULL,0x01A2B12F1138705087040C1EC48E4666,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F11387050A9D21A96057EC0B5,'users.joined',1,'fails','{\"who\":\"fails\",\"n\":1}',NULL,'dead',1,0,NULL,'2026-12-26 07:09:41.561070',NULL,NULL,'[{\"attempt\": 1, \"at\": 1798268981879, \"text\": \"declined ✓\"}]',0,'2026-12-26 07:09:41.561070','2026-12-26 07:09:41.879077','dead','2026-12-26 07:09:41.879077','2026-12-26 07:09:41.879077','search',0,0,0,0,0,NULL,NULL,NULL,0x01A2B12F1138705087040C1EC48E4666,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F113C7157954684CD9A95AB8B,'accounts.changed',1,'fails','{\"who\":\"fails\",\"n\":1}',NULL,'dead',1,0,NULL,'2026-12-26 07:09:41.572469',NULL,NULL,'[{\"attempt\": 1, \"at\": 1798268982161, \"text\": \"declined ✓\"}]',0,'2026-12-26 07:09:41.572469','2026-12-26 07:09:42.161565','dead','2026-12-26 07:09:42.161565','2026-12-26 07:09:42.161565','',12,-7396461169294001478,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F1144720780A2806D7DDC7A36,'ledger.posted',1,'fails','{\"who\":\"fails\",\"n\":1}',NULL,'delivered',1,0,NULL,'2026-12-26 07:09:41.572976',NULL,NULL,'[]',0,'2026-12-26 07:09:41.572976','2026-12-26 07:09:43.425250','delivered','2026-12-26 07:09:43.425250',NULL,'audit',12,0,0,0,0,NULL,NULL,NULL,0x01A2B12F1144720780A2806D7DDC7A36,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F11447207B1B7029F5495DAC2,'ledger.posted',1,'fails','{\"who\":\"fails\",\"n\":1}',NULL,'dead',1,0,NULL,'2026-12-26 07:09:41.572976',NULL,NULL,'[{\"attempt\": 1, \"at\": 1798268983437, \"text\": \"declined ✓\"}]',0,'2026-12-26 07:09:41.572976','2026-12-26 07:09:43.437599','dead','2026-12-26 07:09:43.437599','2026-12-26 07:09:43.437599','books',12,-7396461169294001478,0,0,0,NULL,NULL,NULL,0x01A2B12F1144720780A2806D7DDC7A36,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F11457796860677E8254EA923,'accounts.changed',1,'fails','{\"who\":\"fails\",\"n\":2}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:41.576457',NULL,NULL,'[]',0,'2026-12-26 07:09:41.576457',NULL,'pending','2026-12-26 07:09:41.576457',NULL,'',12,-7396461169294001478,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F1148768A888D4ED71757BF3F,'ledger.posted',1,'fails','{\"who\":\"fails\",\"n\":2}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:41.576935',NULL,NULL,'[]',0,'2026-12-26 07:09:41.576935',NULL,'pending','2026-12-26 07:09:41.576935',NULL,'books',12,-7396461169294001478,0,0,0,NULL,NULL,NULL,0x01A2B12F1148768A8E48D7CBDD6607AB,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F1148768A8E48D7CBDD6607AB,'ledger.posted',1,'fails','{\"who\":\"fails\",\"n\":2}',NULL,'delivered',1,0,NULL,'2026-12-26 07:09:41.576935',NULL,NULL,'[]',0,'2026-12-26 07:09:41.576935','2026-12-26 07:09:43.425250','delivered','2026-12-26 07:09:43.425250',NULL,'audit',12,0,0,0,0,NULL,NULL,NULL,0x01A2B12F1148768A8E48D7CBDD6607AB,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F114976F58F7DA7866765228E,'ledger.posted',1,'fails','{\"who\":\"fails\",\"n\":3}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:41.577725',NULL,NULL,'[]',0,'2026-12-26 07:09:41.577725',NULL,'pending','2026-12-26 07:09:41.577725',NULL,'books',12,-7396461169294001478,0,0,0,NULL,NULL,NULL,0x01A2B12F114976F591039E9630C23ABB,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F114976F591039E95E71AD752,'accounts.changed',1,'fails','{\"who\":\"fails\",\"n\":3}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:41.577347',NULL,NULL,'[]',0,'2026-12-26 07:09:41.577347',NULL,'pending','2026-12-26 07:09:41.577347',NULL,'',12,-7396461169294001478,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F114976F591039E9630C23ABB,'ledger.posted',1,'fails','{\"who\":\"fails\",\"n\":3}',NULL,'delivered',1,0,NULL,'2026-12-26 07:09:41.577725',NULL,NULL,'[]',0,'2026-12-26 07:09:41.577725','2026-12-26 07:09:43.425250','delivered','2026-12-26 07:09:43.425250',NULL,'audit',12,0,0,0,0,NULL,NULL,NULL,0x01A2B12F114976F591039E9630C23ABB,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F1BE271FC95A731334AD6A3DF,'users.joined',1,'bob','{\"who\":\"bob\",\"n\":1}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:44.291151',NULL,NULL,'[]',0,'2026-12-26 07:09:44.291151',NULL,'pending','2026-12-26 07:09:44.291151',NULL,'search',0,0,0,0,0,NULL,NULL,NULL,0x01A2B12F1BE271FC97FE8E586C1A8457,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F1BE271FC97FE8E586C1A8457,'users.joined',1,'bob','{\"who\":\"bob\",\"n\":1}',NULL,'delivered',1,0,NULL,'2026-12-26 07:09:44.291151',NULL,NULL,'[]',0,'2026-12-26 07:09:44.291151','2026-12-26 07:09:44.378333','delivered','2026-12-26 07:09:44.378333',NULL,'mailer',0,0,0,0,0,NULL,NULL,NULL,0x01A2B12F1BE271FC97FE8E586C1A8457,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F255D73A38566A93F0296EFBC,'users.joined',1,'cy','{\"who\":\"cy\",\"n\":1}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.717257',NULL,NULL,'[]',0,'2026-12-26 07:09:46.717257',NULL,'pending','2026-12-26 07:09:46.717257',NULL,'',0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F255D73A38566A94085A2D125,'orders.placed',1,'waits','{\"who\":\"waits\",\"n\":9223372036854775807}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.717737',NULL,NULL,'[]',0,'2026-12-26 07:09:46.717737',NULL,'pending','2026-12-26 07:09:46.717737',NULL,'',0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F255D73A38566A941CFCC3E86,'orders.placed',1,'later','{\"who\":\"later\",\"n\":1}',NULL,'pending',0,0,NULL,'2046-12-21 07:09:46.718500',NULL,NULL,'[]',0,'2026-12-26 07:09:46.718500',NULL,'pending','2046-12-21 07:09:46.718500',NULL,'',0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F255E7482A1279E3B52E5C051,'orders.placed',1,'sealed','{\"outbox-sealed\":\"2026\",\"base64\":\"hN2Il5Ddxd2Mmp6Tmpvd092R3cXOgg==\"}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.723445',NULL,NULL,'[]',0,'2026-12-26 07:09:46.723445',NULL,'pending','2026-12-26 07:09:46.723445',NULL,'',0,0,1,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F256374B38A030D57AC43D7F4,'accounts.changed',1,'ann','{\"who\":\"ann\",\"n\":4}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.724021',NULL,NULL,'[]',0,'2026-12-26 07:09:46.724021',NULL,'pending','2026-12-26 07:09:46.724021',NULL,'',2,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F256472BEA28301254E74B302,'ledger.posted',1,'ann','{\"who\":\"ann\",\"n\":4}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.724527',NULL,NULL,'[]',0,'2026-12-26 07:09:46.724527',NULL,'pending','2026-12-26 07:09:46.724527',NULL,'',2,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F256472BEA28301265F848371,'accounts.changed',1,'fails','{\"who\":\"fails\",\"n\":4}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.724917',NULL,NULL,'[]',0,'2026-12-26 07:09:46.724917',NULL,'pending','2026-12-26 07:09:46.724917',NULL,'',12,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F256C735294DF1A9393027CFE,'ledger.posted',1,'fails','{\"who\":\"fails\",\"n\":4}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.732719',NULL,NULL,'[]',0,'2026-12-26 07:09:46.732719',NULL,'pending','2026-12-26 07:09:46.732719',NULL,'',12,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F256D73CEA089D591C343DF92,'accounts.changed',1,'ann','{\"who\":\"ann\",\"n\":5}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.733100',NULL,NULL,'[]',0,'2026-12-26 07:09:46.733100',NULL,'pending','2026-12-26 07:09:46.733100',NULL,'',2,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F256D73CEA089D59248231081,'ledger.posted',1,'ann','{\"who\":\"ann\",\"n\":5}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.733403',NULL,NULL,'[]',0,'2026-12-26 07:09:46.733403',NULL,'pending','2026-12-26 07:09:46.733403',NULL,'',2,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F256D73CEA089D5931F37EBEC,'accounts.changed',1,'fails','{\"who\":\"fails\",\"n\":5}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.733720',NULL,NULL,'[]',0,'2026-12-26 07:09:46.733720',NULL,'pending','2026-12-26 07:09:46.733720',NULL,'',12,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F256D73CEA089D5942F4EC19D,'ledger.posted',1,'fails','{\"who\":\"fails\",\"n\":5}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.733998',NULL,NULL,'[]',0,'2026-12-26 07:09:46.733998',NULL,'pending','2026-12-26 07:09:46.733998',NULL,'',12,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F256E7334812D4CD58B931F5F,'stock.moved',1,'ann','{\"who\":\"ann\",\"n\":1}',NULL,'processing',1,1,NULL,'2026-12-26 07:09:46.734285','2026-12-26 07:09:47.966311',NULL,'[]',0,'2026-12-26 07:09:46.734285',NULL,'leased','2026-12-26 07:09:47.966311',NULL,'',2,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F256E7334812D4CD6CACE94A2,'cards.charged',1,'ann','{\"outbox-sealed\":\"2026\",\"base64\":\"hN2Il5Ddxd2ekZHd092R3cXOgg==\"}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.734662',NULL,NULL,'[]',0,'2026-12-26 07:09:46.734662',NULL,'pending','2026-12-26 07:09:46.734662',NULL,'',2,0,1,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F256E7334812D4CD71749FD03,'stock.moved',1,'ann','{\"who\":\"ann\",\"n\":2}',NULL,'processing',1,1,NULL,'2026-12-26 07:09:46.734977','2026-12-26 07:09:47.966311',NULL,'[]',0,'2026-12-26 07:09:46.734977',NULL,'leased','2026-12-26 07:09:47.966311',NULL,'',2,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F256F77C79565871F01DDD99A,'cards.charged',1,'ann','{\"outbox-sealed\":\"2026\",\"base64\":\"hN2Il5Ddxd2ekZHd092R3cXNgg==\"}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.735307',NULL,NULL,'[]',0,'2026-12-26 07:09:46.735307',NULL,'pending','2026-12-26 07:09:46.735307',NULL,'',2,0,1,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F256F77C7956587201F07AB05,'stock.moved',1,'ann','{\"who\":\"ann\",\"n\":3}',NULL,'processing',1,1,NULL,'2026-12-26 07:09:46.740479','2026-12-26 07:09:47.966311',NULL,'[]',0,'2026-12-26 07:09:46.740479',NULL,'leased','2026-12-26 07:09:47.966311',NULL,'',2,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F2574766EA3729CC82689BA69,'cards.charged',1,'ann','{\"outbox-sealed\":\"2026\",\"base64\":\"hN2Il5Ddxd2ekZHd092R3cXMgg==\"}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.744536',NULL,NULL,'[]',0,'2026-12-26 07:09:46.744536',NULL,'pending','2026-12-26 07:09:46.744536',NULL,'',2,0,1,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F257874B08A32AB093AA22515,'mails.requested',1,NULL,'{\"who\":\"ann\",\"n\":1}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.744966',NULL,NULL,'[]',0,'2026-12-26 07:09:46.744966',NULL,'pending','2026-12-26 07:09:46.744966',NULL,'',0,0,0,2,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F2579776FA896F6D560962BEA,'mails.requested',1,NULL,'{\"outbox-sealed\":\"2026\",\"base64\":\"hN2Il5Ddxd2dkJ3d092R3cXOgg==\"}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.745282',NULL,NULL,'[]',0,'2026-12-26 07:09:46.745282',NULL,'pending','2026-12-26 07:09:46.745282',NULL,'',0,0,1,14,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F2579776FA896F6D6599D37B0,'codes.requested',1,'late','{\"who\":\"late\",\"n\":1}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.745510',NULL,NULL,'[]',0,'2026-12-26 07:09:46.745510',NULL,'pending','2026-12-26 07:09:46.745510',NULL,'',0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,'2026-12-26 07:09:46.745510',1000,'dead',NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F2579776FA896F6D7BD0AA70A,'codes.requested',1,'good','{\"who\":\"good\",\"n\":1}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.745722',NULL,NULL,'[]',0,'2026-12-26 07:09:46.745722',NULL,'pending','2026-12-26 07:09:46.745722',NULL,'',0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,'2026-12-26 07:09:46.745722',630720000000,'dead',NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2B12F2579776FA896F6D8DF9BD005,'carts.changed',1,'ann','{\"who\":\"ann\",\"n\":2}',NULL,'pending',0,0,NULL,'2026-12-26 07:09:46.746181',NULL,0x63617274,'[]',0,'2026-12-26 07:09:46.746181',NULL,'pending','2026-12-26 07:09:46.746181',NULL,'',0,0,0,0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,NULL);
/*!40000 ALTER TABLE `outbox` ENABLE KEYS */;
UNLOCK TABLES;
/*!50003 SET @saved_cs_client      = @@character_set_client */ ;
/*!50003 SET @saved_cs_results     = @@character_set_results */ ;
/*!50003 SET @saved_col_connection = @@collation_connection */ ;
/*!50003 SET character_set_client  = utf8mb4 */ ;
/*!50003 SET character_set_results = utf8mb4 */ ;
/*!50003 SET collation_connection  = utf8mb4_general_ci */ ;
/*!50003 SET @saved_sql_mode       = @@sql_mode */ ;
/*!50003 SET sql_mode              = 'PIPES_AS_CONCAT,IGNORE_SPACE,STRICT_TRANS_TABLES,ERROR_FOR_DIVISION_BY_ZERO,NO_AUTO_CREATE_USER,NO_ENGINE_SUBSTITUTION' */ ;
DELIMITER ;;
/*!50003 CREATE*/ /*!50017 DEFINER=`root`@`127.0.0.1`*/ /*!50003 TRIGGER `outbox_decode_new` BEFORE INSERT ON `outbox` FOR EACH ROW SET
    -- A name with '@' is a subscriber's copy. Without the header, the copy has the id of the published message.
    NEW.`message_id` = IF(INSTR(NEW.`topic`, '@') > 0
            AND NEW.`topic` REGEXP '(?-i)^[a-z0-9._-]+(@[a-z0-9._-]*)?(/(0[0-9]|1[0-5])(k[0-9a-f]{16})?)?$(?![[:space:]])',
        IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-message-id"') REGEXP '^"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"$',
            UNHEX(REPLACE(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-message-id"')), '-', '')), NEW.`id`),
        NEW.`message_id`),
    NEW.`headers` = IF(INSTR(NEW.`topic`, '@') > 0 AND NEW.`message_id` IS NOT NULL
            AND JSON_EXTRACT(NEW.`headers`, '$."outbox-message-id"') REGEXP '^"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"$',
        NULLIF(CONVERT(JSON_REMOVE(NEW.`headers`, '$."outbox-message-id"') USING utf8mb4) COLLATE utf8mb4_bin, '{}'),
        NEW.`headers`),
    NEW.`subscriber` = IF(INSTR(NEW.`topic`, '@') > 0 AND NEW.`message_id` IS NOT NULL,
        IFNULL(NULLIF(SUBSTRING_INDEX(SUBSTRING_INDEX(NEW.`topic`, '/', 1), '@', -1), ''), '(unnamed)'),
        NEW.`subscriber`),

    -- The suffix '/07' is lane 8, and '/07k' with a hash is the queue of a blocked key in that lane.
    NEW.`lane` = IF(INSTR(NEW.`topic`, '/') > 0
            AND NEW.`topic` REGEXP '(?-i)^[a-z0-9._-]+(@[a-z0-9._-]*)?(/(0[0-9]|1[0-5])(k[0-9a-f]{16})?)?$(?![[:space:]])',
        CAST(LEFT(SUBSTRING_INDEX(NEW.`topic`, '/', -1), 2) AS SIGNED) + 1, NEW.`lane`),
    NEW.`blocked_key` = IF(NEW.`lane` > 0 AND NEW.`topic` LIKE '%/__k%',
        CAST(CONV(RIGHT(NEW.`topic`, 16), 16, -10) AS SIGNED), NEW.`blocked_key`),
    NEW.`retry_at` = IF(NEW.`lane` > 0 AND NEW.`topic` LIKE '%/__k%' AND NEW.`state` = 'pending' AND NEW.`unsettled` = 0,
        NEW.`leased_until`, NEW.`retry_at`),
    NEW.`leased_until` = IF(NEW.`lane` > 0 AND NEW.`topic` LIKE '%/__k%' AND NEW.`state` = 'pending' AND NEW.`unsettled` = 0,
        NULL, NEW.`leased_until`),
    NEW.`sealed` = IF(NEW.`lane` > 0 AND INSTR(NEW.`topic`, '/') > 0, LEFT(NEW.`payload`, 17) = '{"outbox-sealed":', NEW.`sealed`),
    NEW.`topic` = IF(NEW.`lane` > 0 OR NEW.`subscriber` <> '',
        SUBSTRING_INDEX(SUBSTRING_INDEX(NEW.`topic`, '/', 1), '@', 1), NEW.`topic`),

    -- A tagged version has the digits 214 S TT VVVV: the seal, the tenant's share, and the version.
    NEW.`sealed` = IF(NEW.`version` BETWEEN 2140010000 AND 2141169999 AND NEW.`version` % 1000000 < 170000
            AND NEW.`version` % 10000 > 0,
        NEW.`version` >= 2141000000, NEW.`sealed`),
    NEW.`share` = IF(NEW.`version` BETWEEN 2140010000 AND 2141169999 AND NEW.`version` % 1000000 < 170000
            AND NEW.`version` % 10000 > 0 AND NEW.`lane` = 0,
        NEW.`version` % 1000000 DIV 10000, NEW.`share`),
    NEW.`version` = IF(NEW.`version` BETWEEN 2140010000 AND 2141169999 AND NEW.`version` % 1000000 < 170000
            AND NEW.`version` % 10000 > 0,
        NEW.`version` % 10000, NEW.`version`),

    -- An expiry has the form '[START+]SECONDS[ delete]' or '[START+]never'. START is a delay, or '@' and a Unix time. A column that is
    -- set overrides its part of the header.
    NEW.`expires_from` = IF(NEW.`expires_from` IS NULL AND JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')
            REGEXP '(?-i)^"(@?[0-9]{1,11}([.][0-9]{1,30})?[+])?([0-9]{1,15}([.][0-9]{1,30})?( delete)?|never)"$',
        GREATEST(NEW.`created_at`,
            IF(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')) LIKE '@%',
                TIMESTAMP'1970-01-01 00:00:00', NEW.`created_at`)
            + INTERVAL IF(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')) LIKE '%+%',
                ROUND(1000000 * CAST(
                    REPLACE(SUBSTRING_INDEX(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')), '+', 1), '@', '')
                    AS DECIMAL(50, 30))),
                0) MICROSECOND),
        NEW.`expires_from`),
    NEW.`expires_after_ms` = IF(NEW.`expires_after_ms` IS NULL AND JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')
            REGEXP '(?-i)^"(@?[0-9]{1,11}([.][0-9]{1,30})?[+])?([0-9]{1,15}([.][0-9]{1,30})?( delete)?|never)"$',
        CEIL(1000 * CAST(
            NULLIF(SUBSTRING_INDEX(SUBSTRING_INDEX(
                JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')), '+', -1), ' ', 1), 'never')
            AS DECIMAL(50, 30))),
        NEW.`expires_after_ms`),
    NEW.`on_expiry` = IF(NEW.`on_expiry` IS NULL AND JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')
            REGEXP '(?-i)^"(@?[0-9]{1,11}([.][0-9]{1,30})?[+])?([0-9]{1,15}([.][0-9]{1,30})?( delete)?|never)"$',
        CASE RIGHT(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')), 5)
            WHEN 'never' THEN 'deliver' WHEN 'elete' THEN 'delete' ELSE 'dead' END,
        NEW.`on_expiry`),
    NEW.`headers` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')
            REGEXP '(?-i)^"(@?[0-9]{1,11}([.][0-9]{1,30})?[+])?([0-9]{1,15}([.][0-9]{1,30})?( delete)?|never)"$',
        NULLIF(CONVERT(JSON_REMOVE(NEW.`headers`, '$."outbox-expires"') USING utf8mb4) COLLATE utf8mb4_bin, '{}'),
        NEW.`headers`),

    NEW.`late_replacements` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$',
        CAST(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"')) AS SIGNED), NEW.`late_replacements`),
    NEW.`headers` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$',
        NULLIF(CONVERT(JSON_REMOVE(NEW.`headers`, '$."outbox-replaces"') USING utf8mb4) COLLATE utf8mb4_bin, '{}'),
        NEW.`headers`),

    -- A message for change data capture is inserted as delivered. Only relays use lanes and shares.
    NEW.`lane` = IF(NEW.`state` = 'delivered', 0, NEW.`lane`),
    NEW.`share` = IF(NEW.`state` = 'delivered', 0, NEW.`share`) 
*/;;
DELIMITER ;
/*!50003 SET sql_mode              = @saved_sql_mode */ ;
/*!50003 SET character_set_client  = @saved_cs_client */ ;
/*!50003 SET character_set_results = @saved_cs_results */ ;
/*!50003 SET collation_connection  = @saved_col_connection */ ;
/*!50003 SET @saved_cs_client      = @@character_set_client */ ;
/*!50003 SET @saved_cs_results     = @@character_set_results */ ;
/*!50003 SET @saved_col_connection = @@collation_connection */ ;
/*!50003 SET character_set_client  = utf8mb4 */ ;
/*!50003 SET character_set_results = utf8mb4 */ ;
/*!50003 SET collation_connection  = utf8mb4_general_ci */ ;
/*!50003 SET @saved_sql_mode       = @@sql_mode */ ;
/*!50003 SET sql_mode              = 'PIPES_AS_CONCAT,IGNORE_SPACE,STRICT_TRANS_TABLES,ERROR_FOR_DIVISION_BY_ZERO,NO_AUTO_CREATE_USER,NO_ENGINE_SUBSTITUTION' */ ;
DELIMITER ;;
/*!50003 CREATE*/ /*!50017 DEFINER=`root`@`127.0.0.1`*/ /*!50003 TRIGGER `outbox_decode_set` BEFORE UPDATE ON `outbox` FOR EACH ROW SET
    -- A SET cannot raise an error, but the column rejects these texts, and the server's error quotes them. On Galera, an older relay
    -- claims by id from a list that it may have read before migration 8. The test kit moves all times, including created_at. An older
    -- replace finds a subscriber's copy if no published message has the dedup key, or on MariaDB before 10.8, which ignores the
    -- DESC in the index.
    NEW.`version` = CASE
        WHEN NEW.`state` = 'processing' AND NEW.`token` IS NOT NULL AND NOT (NEW.`token` <=> OLD.`token`)
            THEN 'the tables of the outbox have a newer format than this relay supports'
        WHEN OLD.`lane` > 0 AND NEW.`lane` > 0 AND OLD.`state` IN ('pending', 'dead') AND NEW.`state` = 'pending'
                AND NEW.`available_at` <> OLD.`available_at` AND NEW.`created_at` = OLD.`created_at`
            THEN 'the message is ordered, so its due time cannot be changed'
        WHEN OLD.`subscriber` <> '' AND NOT (NEW.`headers` <=> OLD.`headers`)
                AND JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$'
            THEN 'this program cannot replace a message that belongs to a subscriber, so update its outbox crate'
        ELSE NEW.`version` END,

    -- The relay that holds this token can no longer settle the row. Another relay reclaims it when its lease has expired.
    NEW.`token` = IF(NEW.`state` = 'processing', NULL, NEW.`token`),

    -- An older reschedule or redrive changes the expiry's header, which a decoded row no longer has.
    NEW.`expires_from` = IF(OLD.`state` = 'pending' AND NEW.`state` = 'pending' AND NEW.`available_at` <> OLD.`available_at`
            AND NEW.`created_at` = OLD.`created_at`
            AND NEW.`expires_after_ms` IS NOT NULL AND NEW.`expires_from` <=> OLD.`expires_from`,
        NEW.`available_at`, NEW.`expires_from`),
    NEW.`on_expiry` = IF(OLD.`state` = 'dead' AND NEW.`state` = 'pending' AND NEW.`expires_after_ms` IS NOT NULL,
        'deliver', NEW.`on_expiry`),

    -- An older replace writes a whole new message, so nothing that was decoded from the earlier one may remain.
    NEW.`sealed` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$', FALSE, NEW.`sealed`),
    NEW.`share` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$', 0, NEW.`share`),
    NEW.`expires_from` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$', NULL, NEW.`expires_from`),
    NEW.`expires_after_ms` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$',
        NULL, NEW.`expires_after_ms`),
    NEW.`on_expiry` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$', NULL, NEW.`on_expiry`),

    -- A name with '@' is a subscriber's copy. Without the header, the copy has the id of the published message.
    NEW.`message_id` = IF(INSTR(NEW.`topic`, '@') > 0
            AND NEW.`topic` REGEXP '(?-i)^[a-z0-9._-]+(@[a-z0-9._-]*)?(/(0[0-9]|1[0-5])(k[0-9a-f]{16})?)?$(?![[:space:]])',
        IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-message-id"') REGEXP '^"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"$',
            UNHEX(REPLACE(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-message-id"')), '-', '')), NEW.`id`),
        NEW.`message_id`),
    NEW.`headers` = IF(INSTR(NEW.`topic`, '@') > 0 AND NEW.`message_id` IS NOT NULL
            AND JSON_EXTRACT(NEW.`headers`, '$."outbox-message-id"') REGEXP '^"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"$',
        NULLIF(CONVERT(JSON_REMOVE(NEW.`headers`, '$."outbox-message-id"') USING utf8mb4) COLLATE utf8mb4_bin, '{}'),
        NEW.`headers`),
    NEW.`subscriber` = IF(INSTR(NEW.`topic`, '@') > 0 AND NEW.`message_id` IS NOT NULL,
        IFNULL(NULLIF(SUBSTRING_INDEX(SUBSTRING_INDEX(NEW.`topic`, '/', 1), '@', -1), ''), '(unnamed)'),
        NEW.`subscriber`),

    -- The suffix '/07' is lane 8, and '/07k' with a hash is the queue of a blocked key in that lane.
    NEW.`lane` = IF(INSTR(NEW.`topic`, '/') > 0
            AND NEW.`topic` REGEXP '(?-i)^[a-z0-9._-]+(@[a-z0-9._-]*)?(/(0[0-9]|1[0-5])(k[0-9a-f]{16})?)?$(?![[:space:]])',
        CAST(LEFT(SUBSTRING_INDEX(NEW.`topic`, '/', -1), 2) AS SIGNED) + 1, NEW.`lane`),
    NEW.`blocked_key` = IF(NEW.`lane` > 0 AND NEW.`topic` LIKE '%/__k%',
        CAST(CONV(RIGHT(NEW.`topic`, 16), 16, -10) AS SIGNED), NEW.`blocked_key`),
    NEW.`retry_at` = IF(NEW.`lane` > 0 AND NEW.`topic` LIKE '%/__k%' AND NEW.`state` = 'pending' AND NEW.`unsettled` = 0,
        NEW.`leased_until`, NEW.`retry_at`),
    NEW.`leased_until` = IF(NEW.`lane` > 0 AND NEW.`topic` LIKE '%/__k%' AND NEW.`state` = 'pending' AND NEW.`unsettled` = 0,
        NULL, NEW.`leased_until`),
    NEW.`sealed` = IF(NEW.`lane` > 0 AND INSTR(NEW.`topic`, '/') > 0, LEFT(NEW.`payload`, 17) = '{"outbox-sealed":', NEW.`sealed`),
    NEW.`topic` = IF(NEW.`lane` > 0 OR NEW.`subscriber` <> '',
        SUBSTRING_INDEX(SUBSTRING_INDEX(NEW.`topic`, '/', 1), '@', 1), NEW.`topic`),

    -- A tagged version has the digits 214 S TT VVVV: the seal, the tenant's share, and the version.
    NEW.`sealed` = IF(NEW.`version` BETWEEN 2140010000 AND 2141169999 AND NEW.`version` % 1000000 < 170000
            AND NEW.`version` % 10000 > 0,
        NEW.`version` >= 2141000000, NEW.`sealed`),
    NEW.`share` = IF(NEW.`version` BETWEEN 2140010000 AND 2141169999 AND NEW.`version` % 1000000 < 170000
            AND NEW.`version` % 10000 > 0 AND NEW.`lane` = 0,
        NEW.`version` % 1000000 DIV 10000, NEW.`share`),
    NEW.`version` = IF(NEW.`version` BETWEEN 2140010000 AND 2141169999 AND NEW.`version` % 1000000 < 170000
            AND NEW.`version` % 10000 > 0,
        NEW.`version` % 10000, NEW.`version`),

    -- An expiry has the form '[START+]SECONDS[ delete]' or '[START+]never'. START is a delay, or '@' and a Unix time. A column that is
    -- set overrides its part of the header.
    NEW.`expires_from` = IF(NEW.`expires_from` IS NULL AND JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')
            REGEXP '(?-i)^"(@?[0-9]{1,11}([.][0-9]{1,30})?[+])?([0-9]{1,15}([.][0-9]{1,30})?( delete)?|never)"$',
        GREATEST(NEW.`created_at`,
            IF(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')) LIKE '@%',
                TIMESTAMP'1970-01-01 00:00:00', NEW.`created_at`)
            + INTERVAL IF(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')) LIKE '%+%',
                ROUND(1000000 * CAST(
                    REPLACE(SUBSTRING_INDEX(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')), '+', 1), '@', '')
                    AS DECIMAL(50, 30))),
                0) MICROSECOND),
        NEW.`expires_from`),
    NEW.`expires_after_ms` = IF(NEW.`expires_after_ms` IS NULL AND JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')
            REGEXP '(?-i)^"(@?[0-9]{1,11}([.][0-9]{1,30})?[+])?([0-9]{1,15}([.][0-9]{1,30})?( delete)?|never)"$',
        CEIL(1000 * CAST(
            NULLIF(SUBSTRING_INDEX(SUBSTRING_INDEX(
                JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')), '+', -1), ' ', 1), 'never')
            AS DECIMAL(50, 30))),
        NEW.`expires_after_ms`),
    NEW.`on_expiry` = IF(NEW.`on_expiry` IS NULL AND JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')
            REGEXP '(?-i)^"(@?[0-9]{1,11}([.][0-9]{1,30})?[+])?([0-9]{1,15}([.][0-9]{1,30})?( delete)?|never)"$',
        CASE RIGHT(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')), 5)
            WHEN 'never' THEN 'deliver' WHEN 'elete' THEN 'delete' ELSE 'dead' END,
        NEW.`on_expiry`),
    NEW.`headers` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-expires"')
            REGEXP '(?-i)^"(@?[0-9]{1,11}([.][0-9]{1,30})?[+])?([0-9]{1,15}([.][0-9]{1,30})?( delete)?|never)"$',
        NULLIF(CONVERT(JSON_REMOVE(NEW.`headers`, '$."outbox-expires"') USING utf8mb4) COLLATE utf8mb4_bin, '{}'),
        NEW.`headers`),

    -- An older publisher no longer finds the earlier count in the headers, so it writes 1 for every late replacement. At the limit
    -- the message gives up its dedup key, so that it is not replaced forever.
    NEW.`late_replacements` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$',
        CAST(JSON_UNQUOTE(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"')) AS SIGNED)
            + IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"1"$', IFNULL(OLD.`late_replacements`, 0), 0),
        NEW.`late_replacements`),
    NEW.`dedup_key` = IF(NEW.`late_replacements` > 100 AND JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$',
        NULL, NEW.`dedup_key`),
    NEW.`headers` = IF(JSON_EXTRACT(NEW.`headers`, '$."outbox-replaces"') REGEXP '^"[0-9]{1,9}"$',
        NULLIF(CONVERT(JSON_REMOVE(NEW.`headers`, '$."outbox-replaces"') USING utf8mb4) COLLATE utf8mb4_bin, '{}'),
        NEW.`headers`) 
*/;;
DELIMITER ;
/*!50003 SET sql_mode              = @saved_sql_mode */ ;
/*!50003 SET character_set_client  = @saved_cs_client */ ;
/*!50003 SET character_set_results = @saved_cs_results */ ;
/*!50003 SET collation_connection  = @saved_col_connection */ ;
DROP TABLE IF EXISTS `outbox_discarded`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_discarded` (
  `id` binary(16) NOT NULL,
  `topic` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `version` int(11) NOT NULL,
  `key` varchar(1024) DEFAULT NULL,
  `attempts` int(11) NOT NULL,
  `redrives` int(11) NOT NULL,
  `errors` longtext NOT NULL,
  `reason` longtext NOT NULL,
  `created_at` datetime(6) NOT NULL,
  `died_at` datetime(6) NOT NULL,
  `discarded_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  `subscriber` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `message_id` binary(16) DEFAULT NULL,
  PRIMARY KEY (`id`),
  KEY `discarded_at` (`discarded_at`,`id`),
  KEY `copies` (`message_id`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_discarded` WRITE;
/*!40000 ALTER TABLE `outbox_discarded` DISABLE KEYS */;
/*!40000 ALTER TABLE `outbox_discarded` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `outbox_history`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_history` (
  `version` int(11) NOT NULL,
  `min_reader` int(11) NOT NULL,
  `applied_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  PRIMARY KEY (`version`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_history` WRITE;
/*!40000 ALTER TABLE `outbox_history` DISABLE KEYS */;
INSERT INTO `outbox_history` VALUES
(1,1,'2026-12-26 07:09:39.892949'),
(2,1,'2026-12-26 07:09:39.902375'),
(3,1,'2026-12-26 07:09:39.902914'),
(4,1,'2026-12-26 07:09:39.910113'),
(5,1,'2026-12-26 07:09:39.912647'),
(6,1,'2026-12-26 07:09:39.912885'),
(7,1,'2027-01-05 16:25:54.964170'),
(8,8,'2027-01-05 16:25:55.028014'),
(9,8,'2027-01-05 16:25:55.043659'),
(10,8,'2027-01-05 16:25:55.060467'),
(11,8,'2027-01-05 16:25:55.065238'),
(12,8,'2027-01-05 16:25:55.073396'),
(13,8,'2027-01-05 16:25:55.095249');
/*!40000 ALTER TABLE `outbox_history` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `outbox_inbox`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_inbox` (
  `consumer` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `message` varbinary(1024) NOT NULL,
  `token` binary(16) NOT NULL,
  `fingerprint` varchar(255) CHARACTER SET ascii COLLATE ascii_bin DEFAULT NULL,
  `result` longtext CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci DEFAULT NULL,
  `position` varchar(255) CHARACTER SET ascii COLLATE ascii_bin DEFAULT NULL,
  `handled_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  PRIMARY KEY (`consumer`,`message`),
  KEY `handled` (`handled_at`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_inbox` WRITE;
/*!40000 ALTER TABLE `outbox_inbox` DISABLE KEYS */;
INSERT INTO `outbox_inbox` VALUES
('balances/keys',0x616E6E,0xFB871257C1D24BF6A955AD73B11F30B5,NULL,NULL,'5','2026-12-26 07:09:46.766169'),
('billing',0x6D2D31,0x95628FEB33A14A5292F5D96BDE21C6A1,NULL,NULL,NULL,'2026-12-26 07:09:46.764974');
/*!40000 ALTER TABLE `outbox_inbox` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `outbox_journal`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_journal` (
  `id` binary(16) NOT NULL,
  `part` int(11) NOT NULL DEFAULT 0,
  `at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  `operator` longtext DEFAULT NULL,
  `role` longtext DEFAULT NULL,
  `action` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `topic` varchar(255) CHARACTER SET ascii COLLATE ascii_bin DEFAULT NULL,
  `message` binary(16) DEFAULT NULL,
  `key` varchar(1024) DEFAULT NULL,
  `filter` longtext DEFAULT NULL,
  `count` bigint(20) NOT NULL,
  `reason` longtext DEFAULT NULL,
  `replaced` longtext DEFAULT NULL,
  `subscriber` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT '',
  PRIMARY KEY (`id`,`part`),
  KEY `message` (`message`,`id`),
  KEY `at` (`at`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_nopad_bin;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_journal` WRITE;
/*!40000 ALTER TABLE `outbox_journal` DISABLE KEYS */;
INSERT INTO `outbox_journal` VALUES
(0x01A2B12F0B0276BCA64CB0C18DF0E813,0,'2026-12-26 07:09:39.974324',NULL,'root@127.0.0.1','adopt',NULL,NULL,NULL,'{\"environment\":\"prod\"}',1,NULL,NULL,''),
(0x01A2B12F1BE072368B1BF6533A486E8D,0,'2026-12-26 07:09:44.289934',NULL,'root@127.0.0.1','pause','users.joined',NULL,NULL,NULL,1,'index is rebuilt',NULL,'search');
/*!40000 ALTER TABLE `outbox_journal` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `outbox_lanes`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_lanes` (
  `topic` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `subscriber` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT '',
  `lane` smallint(6) NOT NULL,
  `holder` binary(16) NOT NULL,
  `held_until` datetime(6) NOT NULL,
  PRIMARY KEY (`topic`,`subscriber`,`lane`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_lanes` WRITE;
/*!40000 ALTER TABLE `outbox_lanes` DISABLE KEYS */;
INSERT INTO `outbox_lanes` VALUES
('accounts.changed','',1,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.467507'),
('accounts.changed','',2,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.475023'),
('accounts.changed','',3,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.475450'),
('accounts.changed','',4,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.480481'),
('accounts.changed','',5,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.480893'),
('accounts.changed','',6,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.481128'),
('accounts.changed','',7,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.481322'),
('accounts.changed','',8,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.481486'),
('accounts.changed','',9,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.492474'),
('accounts.changed','',10,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.496648'),
('accounts.changed','',11,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.496961'),
('accounts.changed','',12,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.497156'),
('accounts.changed','',13,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.497326'),
('accounts.changed','',14,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.497471'),
('accounts.changed','',15,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.497614'),
('accounts.changed','',16,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.497762'),
('cards.charged','',1,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.566029'),
('cards.charged','',2,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.572471'),
('cards.charged','',3,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.576681'),
('cards.charged','',4,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.580472'),
('cards.charged','',5,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.596453'),
('cards.charged','',6,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.596902'),
('cards.charged','',7,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.604308'),
('cards.charged','',8,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.606510'),
('cards.charged','',9,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.606876'),
('cards.charged','',10,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.607215'),
('cards.charged','',11,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.607531'),
('cards.charged','',12,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.607775'),
('cards.charged','',13,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.612478'),
('cards.charged','',14,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.625958'),
('cards.charged','',15,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.636827'),
('cards.charged','',16,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.646949'),
('ledger.posted','',1,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.555911'),
('ledger.posted','',2,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.560685'),
('ledger.posted','',3,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.560945'),
('ledger.posted','',4,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.561103'),
('ledger.posted','',5,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.561239'),
('ledger.posted','',6,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.561366'),
('ledger.posted','',7,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.561525'),
('ledger.posted','',8,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.561665'),
('ledger.posted','',9,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.561824'),
('ledger.posted','',10,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.561952'),
('ledger.posted','',11,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.562078'),
('ledger.posted','',12,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.562224'),
('ledger.posted','',13,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.562347'),
('ledger.posted','',14,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.562459'),
('ledger.posted','',15,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.562590'),
('ledger.posted','',16,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.562704'),
('ledger.posted','audit',1,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.647403'),
('ledger.posted','audit',2,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.656478'),
('ledger.posted','audit',3,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.657037'),
('ledger.posted','audit',4,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.657309'),
('ledger.posted','audit',5,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.658617'),
('ledger.posted','audit',6,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.664472'),
('ledger.posted','audit',7,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.672480'),
('ledger.posted','audit',8,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.672846'),
('ledger.posted','audit',9,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.673047'),
('ledger.posted','audit',10,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.673212'),
('ledger.posted','audit',11,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.673418'),
('ledger.posted','audit',12,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.673563'),
('ledger.posted','audit',13,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.673682'),
('ledger.posted','audit',14,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.673803'),
('ledger.posted','audit',15,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.673919'),
('ledger.posted','audit',16,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.674034'),
('ledger.posted','books',1,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.674146'),
('ledger.posted','books',2,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.674255'),
('ledger.posted','books',3,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.674380'),
('ledger.posted','books',4,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.674601'),
('ledger.posted','books',5,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.674837'),
('ledger.posted','books',6,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.675032'),
('ledger.posted','books',7,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.675186'),
('ledger.posted','books',8,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.684531'),
('ledger.posted','books',9,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.684996'),
('ledger.posted','books',10,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.692657'),
('ledger.posted','books',11,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.697521'),
('ledger.posted','books',12,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.704519'),
('ledger.posted','books',13,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.712464'),
('ledger.posted','books',14,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.712832'),
('ledger.posted','books',15,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.713079'),
('ledger.posted','books',16,0x01A2B12F224276EAA2887DF4ECCB68D5,'2026-12-26 07:09:46.713306'),
('stock.moved','',1,0x01A2B12F26217778ABBED3E6A9B2C94D,'2026-12-26 07:09:47.923080'),
('stock.moved','',2,0x01A2B12F26217778ABBED3E6A9B2C94D,'2026-12-26 07:09:47.923558'),
('stock.moved','',3,0x01A2B12F26217778ABBED3E6A9B2C94D,'2026-12-26 07:09:47.923927'),
('stock.moved','',4,0x01A2B12F26217778ABBED3E6A9B2C94D,'2026-12-26 07:09:47.924343'),
('stock.moved','',5,0x01A2B12F26217778ABBED3E6A9B2C94D,'2026-12-26 07:09:47.928664'),
('stock.moved','',6,0x01A2B12F26217778ABBED3E6A9B2C94D,'2026-12-26 07:09:47.929324'),
('stock.moved','',7,0x01A2B12F26217778ABBED3E6A9B2C94D,'2026-12-26 07:09:47.929831'),
('stock.moved','',8,0x01A2B12F26217778ABBED3E6A9B2C94D,'2026-12-26 07:09:47.930319'),
('stock.moved','',9,0x01A2B12F26217778ABBED3E6A9B2C94D,'2026-12-26 07:09:47.931132'),
('stock.moved','',10,0x01A2B12F26217778ABBED3E6A9B2C94D,'2026-12-26 07:09:47.931542'),
('stock.moved','',11,0x01A2B12F26217778ABBED3E6A9B2C94D,'2026-12-26 07:09:47.931917'),
('stock.moved','',12,0x01A2B12F26217778ABBED3E6A9B2C94D,'2026-12-26 07:09:47.932274'),
('stock.moved','',13,0x01A2B12F26217778ABBED3E6A9B2C94D,'2026-12-26 07:09:47.936806'),
('stock.moved','',14,0x01A2B12F26217778ABBED3E6A9B2C94D,'2026-12-26 07:09:47.937371'),
('stock.moved','',15,0x01A2B12F26217778ABBED3E6A9B2C94D,'2026-12-26 07:09:47.937806'),
('stock.moved','',16,0x01A2B12F26217778ABBED3E6A9B2C94D,'2026-12-26 07:09:47.938092');
/*!40000 ALTER TABLE `outbox_lanes` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `outbox_locks`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_locks` (
  `name` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `holder` binary(16) NOT NULL,
  `held_until` datetime(6) NOT NULL,
  PRIMARY KEY (`name`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_locks` WRITE;
/*!40000 ALTER TABLE `outbox_locks` DISABLE KEYS */;
/*!40000 ALTER TABLE `outbox_locks` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `outbox_outages`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_outages` (
  `topic` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `subscriber` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT '',
  `handler` longtext DEFAULT NULL,
  `reason` longtext NOT NULL,
  `since` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  `until` datetime(6) NOT NULL,
  PRIMARY KEY (`topic`,`subscriber`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_outages` WRITE;
/*!40000 ALTER TABLE `outbox_outages` DISABLE KEYS */;
/*!40000 ALTER TABLE `outbox_outages` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `outbox_pauses`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_pauses` (
  `topic` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `subscriber` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT '',
  `reason` longtext DEFAULT NULL,
  `paused_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  PRIMARY KEY (`topic`,`subscriber`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_pauses` WRITE;
/*!40000 ALTER TABLE `outbox_pauses` DISABLE KEYS */;
INSERT INTO `outbox_pauses` VALUES
('users.joined','search','index is rebuilt','2026-12-26 07:09:44.289749');
/*!40000 ALTER TABLE `outbox_pauses` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `outbox_received`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_received` (
  `source` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `source_id` varbinary(512) NOT NULL,
  `received_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  `topic_hash` bigint(20) DEFAULT NULL,
  `channel_hash` bigint(20) DEFAULT NULL,
  `digest` text CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci DEFAULT NULL,
  `key_hash` bigint(20) DEFAULT NULL,
  `written_at_ms` bigint(20) DEFAULT NULL,
  `reuses` bigint(20) DEFAULT NULL,
  PRIMARY KEY (`source_id`,`source`),
  KEY `received` (`source`,`received_at`),
  KEY `digest_keys` (`key_hash`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci ROW_FORMAT=DYNAMIC;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_received` WRITE;
/*!40000 ALTER TABLE `outbox_received` DISABLE KEYS */;
/*!40000 ALTER TABLE `outbox_received` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `outbox_relays`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_relays` (
  `id` binary(16) NOT NULL,
  `routes` longtext NOT NULL CHECK (json_valid(`routes`)),
  `started_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  `seen_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  `name` longtext DEFAULT NULL,
  `unavailable` longtext DEFAULT NULL,
  `knows` int(11) DEFAULT NULL,
  `service_file` longtext DEFAULT NULL,
  `host` text DEFAULT NULL,
  `build` text DEFAULT NULL,
  `endpoints` longtext DEFAULT NULL,
  `activity` longtext DEFAULT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_relays` WRITE;
/*!40000 ALTER TABLE `outbox_relays` DISABLE KEYS */;
/*!40000 ALTER TABLE `outbox_relays` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `outbox_schedules`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_schedules` (
  `topic` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `pattern_hash` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `last_tick` datetime(6) DEFAULT NULL,
  `enabled_at` datetime(6) DEFAULT NULL,
  PRIMARY KEY (`topic`,`pattern_hash`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_schedules` WRITE;
/*!40000 ALTER TABLE `outbox_schedules` DISABLE KEYS */;
INSERT INTO `outbox_schedules` VALUES
('reports.yearly','9f6301d65b2a24bd','2026-12-26 07:09:39.982328',NULL);
/*!40000 ALTER TABLE `outbox_schedules` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `outbox_settings`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_settings` (
  `name` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `value` longtext NOT NULL,
  PRIMARY KEY (`name`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_nopad_bin;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_settings` WRITE;
/*!40000 ALTER TABLE `outbox_settings` DISABLE KEYS */;
INSERT INTO `outbox_settings` VALUES
('environment','prod'),
('transition','publishers of formats 2 to 6 may be running'),
('unnamed handlers','unknown');
/*!40000 ALTER TABLE `outbox_settings` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `outbox_sources`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_sources` (
  `name` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `holder` binary(16) DEFAULT NULL,
  `held_until` datetime(6) DEFAULT NULL,
  `position` longtext DEFAULT NULL,
  `records` bigint(20) NOT NULL DEFAULT 0,
  `unrouted` bigint(20) NOT NULL DEFAULT 0,
  `routing` bigint(20) DEFAULT NULL,
  `routing_since` bigint(20) NOT NULL DEFAULT 0,
  `gaps` bigint(20) NOT NULL DEFAULT 0,
  `lost` bigint(20) NOT NULL DEFAULT 0,
  `last_gap` text DEFAULT NULL,
  `last_gap_at` datetime(6) DEFAULT NULL,
  `caught_up_at` datetime(6) DEFAULT NULL,
  PRIMARY KEY (`name`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_sources` WRITE;
/*!40000 ALTER TABLE `outbox_sources` DISABLE KEYS */;
/*!40000 ALTER TABLE `outbox_sources` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `outbox_status`;
/*!50001 DROP VIEW IF EXISTS `outbox_status`*/;
SET @saved_cs_client     = @@character_set_client;
SET character_set_client = utf8mb4;
/*!50001 CREATE VIEW `outbox_status` AS SELECT
 NULL AS `id`,
 NULL AS `topic`,
 NULL AS `subscriber`,
 NULL AS `key`,
 NULL AS `version`,
 NULL AS `state`,
 NULL AS `status`,
 NULL AS `message_id`,
 NULL AS `attempts`,
 NULL AS `created_at`,
 NULL AS `due_at`,
 NULL AS `settled_at` */;
SET character_set_client = @saved_cs_client;
DROP TABLE IF EXISTS `outbox_subscribers`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_subscribers` (
  `topic` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `subscriber` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `since` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  PRIMARY KEY (`topic`,`subscriber`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_subscribers` WRITE;
/*!40000 ALTER TABLE `outbox_subscribers` DISABLE KEYS */;
INSERT INTO `outbox_subscribers` VALUES
('ledger.posted','audit','2026-12-26 07:09:39.952552'),
('ledger.posted','books','2026-12-26 07:09:39.957721'),
('users.joined','mailer','2026-12-26 07:09:39.942142'),
('users.joined','search','2026-12-26 07:09:39.949156');
/*!40000 ALTER TABLE `outbox_subscribers` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `outbox_topics`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_topics` (
  `topic` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `ordered` tinyint(1) NOT NULL DEFAULT 0,
  `has_unnamed_handler` tinyint(1) NOT NULL DEFAULT 0,
  `order_group` varchar(255) CHARACTER SET ascii COLLATE ascii_bin DEFAULT NULL,
  `received` tinyint(1) NOT NULL DEFAULT 0,
  PRIMARY KEY (`topic`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_topics` WRITE;
/*!40000 ALTER TABLE `outbox_topics` DISABLE KEYS */;
INSERT INTO `outbox_topics` VALUES
('ledger.posted',0,0,NULL,0),
('users.joined',0,0,NULL,0);
/*!40000 ALTER TABLE `outbox_topics` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `outbox_traffic`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_traffic` (
  `minute` datetime(6) NOT NULL,
  `topic` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL,
  `subscriber` varchar(255) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT '',
  `delivered` bigint(20) NOT NULL DEFAULT 0,
  `failed` bigint(20) NOT NULL DEFAULT 0,
  `delay_ms` bigint(20) NOT NULL DEFAULT 0,
  `backlog` bigint(20) NOT NULL DEFAULT 0,
  `backlog_capped` tinyint(1) NOT NULL DEFAULT 0,
  `counted_at` datetime(6) DEFAULT NULL,
  PRIMARY KEY (`minute`,`topic`,`subscriber`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_traffic` WRITE;
/*!40000 ALTER TABLE `outbox_traffic` DISABLE KEYS */;
/*!40000 ALTER TABLE `outbox_traffic` ENABLE KEYS */;
UNLOCK TABLES;
/*!50001 DROP VIEW IF EXISTS `outbox_status`*/;
/*!50001 SET @saved_cs_client          = @@character_set_client */;
/*!50001 SET @saved_cs_results         = @@character_set_results */;
/*!50001 SET @saved_col_connection     = @@collation_connection */;
/*!50001 SET character_set_client      = utf8mb4 */;
/*!50001 SET character_set_results     = utf8mb4 */;
/*!50001 SET collation_connection      = utf8mb4_general_ci */;
/*!50001 CREATE ALGORITHM=UNDEFINED */
/*!50013 DEFINER=`root`@`127.0.0.1` SQL SECURITY INVOKER */
/*!50001 VIEW `outbox_status` AS select `o`.`id` AS `id`,`o`.`topic` AS `topic`,`o`.`subscriber` AS `subscriber`,`o`.`key` AS `key`,`o`.`version` AS `version`,`o`.`state` AS `state`,case when `o`.`remembered_until` is not null then 'delivered, and remembered until its dedup window ends' when `o`.`state` = 'delivered' then 'delivered, and kept until it is purged' when `o`.`state` = 'dead' and `o`.`blocked_key` <> 0 then 'dead letter that blocks its key: waiting for an operator' when `o`.`state` = 'dead' then 'dead letter: waiting for an operator' when `o`.`state` = 'processing' and `o`.`leased_until` > utc_timestamp(6) then 'in flight: waiting for its handler' when exists(select 1 from `outbox_pauses` `p` where `p`.`topic` in (`o`.`topic`,'*') and `p`.`subscriber` in ('',`o`.`subscriber`) limit 1) then 'paused: waiting for an operator to resume it' when `o`.`state` = 'processing' then 'lease expired: waiting for a relay to take it over' when `o`.`retry_at` > utc_timestamp(6) then 'failed, and blocks its key: waiting for its next attempt' when `o`.`blocked_key` <> 0 and `o`.`retry_at` is null then 'blocked: waiting for the earlier messages of its key' when `o`.`available_at` > utc_timestamp(6) and `o`.`attempts` > 0 then 'failed: waiting for its next attempt' when `o`.`available_at` > utc_timestamp(6) then 'scheduled: waiting for its due time' when `o`.`subscriber` = '' and exists(select 1 from `outbox_subscribers` `s` where `s`.`topic` = `o`.`topic` limit 1) then 'due: waiting to be copied for its subscribers' when exists(select 1 from `outbox_outages` `u` where `u`.`topic` = `o`.`topic` and `u`.`subscriber` = replace(`o`.`subscriber`,'(unnamed)','') and `u`.`until` > utc_timestamp(6) limit 1) then 'handler unavailable: waiting for the outage to end' when `o`.`lane` <> 0 then 'due: waiting for its turn in its lane' else 'due: waiting for a relay' end AS `status`,ifnull(`o`.`message_id`,`o`.`id`) AS `message_id`,`o`.`attempts` AS `attempts`,`o`.`created_at` AS `created_at`,ifnull(`o`.`retry_at`,`o`.`available_at`) AS `due_at`,`o`.`settled_at` AS `settled_at` from `outbox` `o` */;
/*!50001 SET character_set_client      = @saved_cs_client */;
/*!50001 SET character_set_results     = @saved_cs_results */;
/*!50001 SET collation_connection      = @saved_col_connection */;
/*!40103 SET TIME_ZONE=@OLD_TIME_ZONE */;

/*!40101 SET SQL_MODE=@OLD_SQL_MODE */;
/*!40014 SET FOREIGN_KEY_CHECKS=@OLD_FOREIGN_KEY_CHECKS */;
/*!40014 SET UNIQUE_CHECKS=@OLD_UNIQUE_CHECKS */;
/*!40101 SET CHARACTER_SET_CLIENT=@OLD_CHARACTER_SET_CLIENT */;
/*!40101 SET CHARACTER_SET_RESULTS=@OLD_CHARACTER_SET_RESULTS */;
/*!40101 SET COLLATION_CONNECTION=@OLD_COLLATION_CONNECTION */;
/*!40111 SET SQL_NOTES=@OLD_SQL_NOTES */;

