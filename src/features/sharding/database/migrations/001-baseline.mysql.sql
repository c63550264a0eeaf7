CREATE TABLE IF NOT EXISTS holdfast_shard_bucket (
  scope VARCHAR(255) NOT NULL, bucket INT NOT NULL, state VARCHAR(8) NOT NULL, peer VARCHAR(40) NOT NULL DEFAULT '',
  move_id VARCHAR(80) NOT NULL DEFAULT '', pause_ms INT NOT NULL DEFAULT 0, PRIMARY KEY (scope, bucket)) ENGINE = InnoDB COLLATE utf8mb4_bin
;
CREATE TABLE IF NOT EXISTS holdfast_shard_change (
  id BIGINT AUTO_INCREMENT PRIMARY KEY, scope VARCHAR(255) NOT NULL, bucket INT NOT NULL,
  shard_key VARCHAR(255) NOT NULL, UNIQUE (scope, bucket, shard_key, id)) ENGINE = InnoDB COLLATE utf8mb4_bin
;
CREATE TABLE IF NOT EXISTS holdfast_shard_copied (
  scope VARCHAR(255) NOT NULL, bucket INT NOT NULL, shard_key VARCHAR(255) NOT NULL, PRIMARY KEY (scope, shard_key)) ENGINE = InnoDB COLLATE utf8mb4_bin
;
CREATE TABLE IF NOT EXISTS holdfast_shard (
  scope VARCHAR(255) NOT NULL PRIMARY KEY, name VARCHAR(40) NOT NULL, placement VARCHAR(255) NOT NULL,
  version INT NOT NULL DEFAULT 0, moving INT NOT NULL DEFAULT 0, token INT NOT NULL DEFAULT 0, scanned TEXT) ENGINE = InnoDB COLLATE utf8mb4_bin
;
