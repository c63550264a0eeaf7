
-- | One row that tells databases apart: see `primitives/database-identity/stored-id.ts`.
CREATE TABLE IF NOT EXISTS holdfast_database (
  one SMALLINT PRIMARY KEY,
  id VARCHAR(100) NOT NULL
)
;

CREATE TABLE IF NOT EXISTS holdfast_half_message (
  sender TEXT NOT NULL,
  half TEXT NOT NULL,
  outcome TEXT NOT NULL,
  at INTEGER NOT NULL,
  PRIMARY KEY (sender, half)
) WITHOUT ROWID
;
