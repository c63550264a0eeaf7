
-- | One row that tells databases apart: see `primitives/database-identity/stored-id.ts`.
CREATE TABLE IF NOT EXISTS holdfast_database (
  one SMALLINT PRIMARY KEY,
  id VARCHAR(100) NOT NULL
) ENGINE=InnoDB
;

CREATE TABLE IF NOT EXISTS holdfast_half_message (
  sender VARBINARY(900) NOT NULL,
  half VARBINARY(900) NOT NULL,
  outcome VARCHAR(20) NOT NULL,
  at BIGINT NOT NULL,
  PRIMARY KEY (sender, half)
) ENGINE=InnoDB
;
