
-- | One row that tells databases apart: see `primitives/database-identity/stored-id.ts`.
CREATE TABLE IF NOT EXISTS holdfast_database (
  one SMALLINT PRIMARY KEY,
  id VARCHAR(100) NOT NULL
)
;

CREATE TABLE IF NOT EXISTS holdfast_half_message (
  sender TEXT COLLATE "C" NOT NULL,
  half TEXT COLLATE "C" NOT NULL,
  outcome TEXT NOT NULL,
  at BIGINT NOT NULL,
  PRIMARY KEY (sender, half)
)
;
