
CREATE TABLE IF NOT EXISTS holdfast_outbox (
  outbox VARBINARY(900) NOT NULL,
  seq BIGINT NOT NULL AUTO_INCREMENT,
  target VARBINARY(400) NOT NULL,
  id VARBINARY(800) NOT NULL,
  message LONGTEXT CHARACTER SET utf8mb4 NOT NULL,
  at BIGINT NOT NULL,
  reason TEXT CHARACTER SET utf8mb4,
  PRIMARY KEY (outbox, seq),
  KEY (seq)
) ENGINE=InnoDB
;

-- | One row that tells databases apart: see `primitives/database-identity/stored-id.ts`.
CREATE TABLE IF NOT EXISTS holdfast_database (
  one SMALLINT PRIMARY KEY,
  id VARCHAR(100) NOT NULL
) ENGINE=InnoDB
;
