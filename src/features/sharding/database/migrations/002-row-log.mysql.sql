CREATE TABLE IF NOT EXISTS holdfast_shard_row (
  id BIGINT AUTO_INCREMENT PRIMARY KEY, scope VARCHAR(255) NOT NULL, shard_key VARCHAR(255) NOT NULL,
  table_name VARCHAR(255) NOT NULL, verb VARCHAR(16) NOT NULL, old_row LONGTEXT, new_row LONGTEXT,
  version INT NOT NULL DEFAULT 0, UNIQUE (scope, shard_key, id)) ENGINE = InnoDB COLLATE utf8mb4_bin
;
