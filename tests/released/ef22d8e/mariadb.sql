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
  `follows` binary(16) DEFAULT NULL,
  `reserved` binary(40) DEFAULT '\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0',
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
(0x01A2FE5FC0767000946FCC65D5E80EDB,'lab.task',1,'period','null',NULL,'delivered',0,0,'2027-01-10 06:53:37.790020',NULL,0x706572696F64,'[]',0,'2027-01-10 06:53:37.790020','2076-12-28 06:53:37.901245','delivered','2076-12-28 06:53:37.901245',NULL,'',0,0,0,0,30191674168705024,NULL,NULL,NULL,NULL,3,NULL,NULL,NULL,NULL,NULL,1576800000000,'2076-12-28 06:53:37.901245',NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2FE5FC13770009F8DEDD73144C09A,'lab.task',1,'zero','{\"name\":\"zero\",\"number\":0}',NULL,'pending',0,0,'2027-01-10 06:53:37.983340',NULL,0x7A65726F,'[]',0,'2027-01-10 06:53:37.983340',NULL,'pending','2027-01-10 06:53:37.983340',NULL,'search',0,0,0,0,30191674168705025,NULL,NULL,NULL,0x01A2FE5FC1377000A5117A1BD83D2B92,3,'2027-01-10 06:53:37.406506',NULL,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,0x00000000000000000000000000000000000000000000000000000000000000000000000000000000),
(0x01A2FE5FC1457000B1D735731ED1CBF1,'lab.task',1,'replace','null',NULL,'delivered',0,0,'2027-01-10 06:53:37.994855',NULL,0x7265706C616365,'[]',0,'2027-01-10 06:53:37.994855','2027-01-10 06:53:48.530344','delivered','2027-01-10 06:53:48.530344',NULL,'',0,0,0,0,30191674168705026,NULL,NULL,NULL,NULL,3,NULL,NULL,NULL,NULL,1000,NULL,'2027-01-10 06:53:48.530344',NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2FE5FC1457000B85357FCB6977CA8,'lab.task',1,'replace','{\"name\":\"replace\",\"number\":0}',NULL,'pending',0,0,'2027-01-10 06:53:37.994855',NULL,NULL,'[]',0,'2027-01-10 06:53:37.994855',NULL,'pending','2027-01-10 06:53:37.994855',NULL,'search',0,0,0,0,30191674168705026,NULL,NULL,NULL,0x01A2FE5FC1457000B1D735731ED1CBF1,3,'2027-01-10 06:53:37.406506',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,0x00000000000000000000000000000000000000000000000000000000000000000000000000000000),
(0x01A2FE5FC27F7000BAFCA80ADFD3804A,'lab.account',1,'a','{\"account\":\"a\",\"number\":1}',NULL,'pending',0,0,'2027-01-10 06:53:38.316310',NULL,NULL,'[]',0,'2027-01-10 06:53:38.316310',NULL,'pending','2027-01-10 06:53:38.316310',NULL,'',1,0,0,0,30191674168705027,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,0x00000000000000000000000000000000000000000000000000000000000000000000000000000000),
(0x01A2FE5FC27F7001BC51D0B7015630B3,'lab.account',1,'a','{\"account\":\"a\",\"number\":2}',NULL,'pending',0,0,'2027-01-10 06:53:38.316311',NULL,NULL,'[]',0,'2027-01-10 06:53:38.316311',NULL,'pending','2027-01-10 06:53:38.316311',NULL,'',1,0,0,0,30191674168705028,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,0x00000000000000000000000000000000000000000000000000000000000000000000000000000000),
(0x01A2FE5FC2F67000A000C9634782A48A,'lab.errand',1,NULL,'{\"name\":\"running\",\"number\":0}',NULL,'processing',1,1,'2027-01-10 06:53:38.424890','2027-01-10 06:54:08.522021',NULL,'[]',0,'2027-01-10 06:53:38.424890',NULL,'leased','2027-01-10 06:54:08.522021',NULL,'',0,0,0,0,30191674168705029,0xA66727D581C749609E9BD76C1A5904BD,0x01A2FE5FC32F730BAFAB00429638B2F1,NULL,NULL,NULL,NULL,NULL,0,'delete',1000,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),
(0x01A2FE5FC36470009B999A1F5A639860,'lab.errand',1,NULL,'{\"name\":\"follower\",\"number\":0}',NULL,'pending',0,1,'2027-01-10 06:53:38.572826','2027-01-10 06:53:38.711870',0x6B6579,'[]',0,'2027-01-10 06:53:38.572826',NULL,'leased','2027-01-10 06:53:38.711870',NULL,'',0,0,0,0,30191674168705030,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,1000,NULL,NULL,NULL,NULL,NULL,NULL,0x01A2FE5FC2F67000A000C9634782A48A,0x00000000000000000000000000000000000000000000000000000000000000000000000000000000);
/*!40000 ALTER TABLE `outbox` ENABLE KEYS */;
UNLOCK TABLES;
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
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3 COLLATE=utf8mb3_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_history` WRITE;
/*!40000 ALTER TABLE `outbox_history` DISABLE KEYS */;
INSERT INTO `outbox_history` VALUES
(1,1,'2027-01-10 06:53:37.358487'),
(2,1,'2027-01-10 06:53:37.358487'),
(3,1,'2027-01-10 06:53:37.358487'),
(4,1,'2027-01-10 06:53:37.358487'),
(5,1,'2027-01-10 06:53:37.358487'),
(6,1,'2027-01-10 06:53:37.358487'),
(7,1,'2027-01-10 06:53:37.358487'),
(8,8,'2027-01-10 06:53:37.358487'),
(9,8,'2027-01-10 06:53:37.358487'),
(10,8,'2027-01-10 06:53:37.358487'),
(11,8,'2027-01-10 06:53:37.358487'),
(12,8,'2027-01-10 06:53:37.358487'),
(13,8,'2027-01-10 06:53:37.358487'),
(14,8,'2027-01-10 06:53:37.358487');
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
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3 COLLATE=utf8mb3_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_inbox` WRITE;
/*!40000 ALTER TABLE `outbox_inbox` DISABLE KEYS */;
INSERT INTO `outbox_inbox` VALUES
('refunds',0x726571756573742031363730333339393430656131616166396561363734303133353961613034393736613630616463643832303335396237356463313134356661343262336463,0x3464FC0EE622487594245BDF97113E46,'8012f3cad5bc35c776c2eda97ebe6acec72531c96fe21fcb7fc3f59ff38dfc62','\"refunded\"',NULL,'2027-01-10 06:53:38.376508');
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
  `request` bigint(20) DEFAULT NULL,
  PRIMARY KEY (`id`,`part`),
  KEY `message` (`message`,`id`),
  KEY `at` (`at`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_nopad_bin;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_journal` WRITE;
/*!40000 ALTER TABLE `outbox_journal` DISABLE KEYS */;
INSERT INTO `outbox_journal` VALUES
(0x01A2FE5FC12F774CA2752DB790DCFE98,0,'2027-01-10 06:53:37.973434','operator','root@127.0.0.1','pause','lab.task',NULL,NULL,NULL,1,NULL,NULL,'search',7);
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
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3 COLLATE=utf8mb3_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_lanes` WRITE;
/*!40000 ALTER TABLE `outbox_lanes` DISABLE KEYS */;
INSERT INTO `outbox_lanes` VALUES
('lab.account','',1,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.account','',2,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.account','',3,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.account','',4,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.account','',5,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.account','',6,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.account','',7,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.account','',8,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.account','',9,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.account','',10,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.account','',11,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.account','',12,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.account','',13,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.account','',14,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.account','',15,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.account','',16,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.passing','',1,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.passing','',2,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.passing','',3,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.passing','',4,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.passing','',5,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.passing','',6,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.passing','',7,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.passing','',8,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.passing','',9,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.passing','',10,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.passing','',11,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.passing','',12,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.passing','',13,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.passing','',14,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.passing','',15,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000'),
('lab.passing','',16,0x01A2FE5FBFF171E9BEE73909C95F5BDA,'1970-01-01 00:00:00.000000');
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
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3 COLLATE=utf8mb3_general_ci;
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
('lab.task','search',NULL,'2027-01-10 06:53:37.969889');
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
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3 COLLATE=utf8mb3_general_ci ROW_FORMAT=DYNAMIC;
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
INSERT INTO `outbox_relays` VALUES
(0x01A2FE5FC32F730BAFAB00429638B2F1,'[{\"report\":{\"failing\":\"none\",\"newest_failed_ms_ago\":null,\"part\":\"serving\",\"succeeded_ms_ago\":null},\"sealed\":false,\"share\":0,\"subscriber\":\"\",\"topic\":\"lab.errand\",\"typed\":true,\"version\":1}]','2027-01-10 06:53:38.514578','2027-01-10 06:53:38.514578','lab',NULL,14,NULL,'vm','conformance_publish-69eff77fa3e2ffaf with outbox 0.3.0','[{\"topic\":\"lab.errand\",\"role\":\"handler\",\"name\":\"run_errand\",\"crate\":\"outbox_tests\"}]','[]');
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
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3 COLLATE=utf8mb3_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_schedules` WRITE;
/*!40000 ALTER TABLE `outbox_schedules` DISABLE KEYS */;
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
('lab.task','(unnamed)','2027-01-10 06:53:37.406506'),
('lab.task','mailer','2027-01-10 06:53:37.406506'),
('lab.task','search','2027-01-10 06:53:37.406506');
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
  `services` longtext CHARACTER SET utf8mb4 COLLATE utf8mb4_bin DEFAULT NULL,
  PRIMARY KEY (`topic`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3 COLLATE=utf8mb3_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `outbox_topics` WRITE;
/*!40000 ALTER TABLE `outbox_topics` DISABLE KEYS */;
INSERT INTO `outbox_topics` VALUES
('*',0,0,NULL,0,NULL),
('lab.account',1,1,NULL,0,'[{\"code\":\"outbox_tests::accounts::follow\",\"role\":\"deliver\",\"service\":\"books\",\"subscriber\":\"\"}]'),
('lab.errand',0,1,NULL,0,'[{\"code\":\"outbox_tests::recorder::run_errand\",\"role\":\"deliver\",\"service\":\"lab\",\"subscriber\":\"\"}]'),
('lab.passing',1,1,NULL,0,'[{\"code\":\"outbox_tests::accounts::follow_passing\",\"role\":\"deliver\",\"service\":\"books\",\"subscriber\":\"\"}]'),
('lab.task',0,1,NULL,0,'[{\"code\":\"outbox_tests::team::plain\",\"role\":\"deliver\",\"service\":\"lab\",\"subscriber\":\"\"},{\"code\":\"outbox_tests::team::mail\",\"role\":\"deliver\",\"service\":\"lab\",\"subscriber\":\"mailer\"},{\"code\":\"outbox_tests::team::index\",\"role\":\"deliver\",\"service\":\"lab\",\"subscriber\":\"search\"}]');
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
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3 COLLATE=utf8mb3_general_ci;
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

