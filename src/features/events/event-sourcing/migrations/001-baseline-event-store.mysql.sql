-- | `position` is null until a reader has assigned it: see `event-tables.ts`.
CREATE TABLE IF NOT EXISTS holdfast_event (
  seq BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY,
  aggregate VARBINARY(900) NOT NULL,
  `key` VARBINARY(800) NOT NULL,
  revision BIGINT NOT NULL,
  id VARBINARY(800) NOT NULL,
  events MEDIUMTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  at BIGINT NOT NULL,
  position BIGINT,
  UNIQUE KEY by_revision (aggregate, `key`, revision),
  UNIQUE KEY by_id (id, aggregate, `key`),
  UNIQUE KEY by_position (aggregate, position)
) ENGINE=InnoDB
;

CREATE TABLE IF NOT EXISTS holdfast_event_snapshot (
  aggregate VARBINARY(900) NOT NULL,
  `key` VARBINARY(800) NOT NULL,
  version INTEGER NOT NULL,
  revision BIGINT NOT NULL,
  state MEDIUMTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  PRIMARY KEY (aggregate, `key`, version)
) ENGINE=InnoDB
;
