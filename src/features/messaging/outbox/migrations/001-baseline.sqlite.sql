
CREATE TABLE IF NOT EXISTS holdfast_outbox (
  outbox TEXT NOT NULL,
  seq INTEGER PRIMARY KEY AUTOINCREMENT,
  target TEXT NOT NULL,
  id TEXT NOT NULL,
  message TEXT NOT NULL,
  at INTEGER NOT NULL,
  reason TEXT
)
;
CREATE INDEX IF NOT EXISTS holdfast_outbox_order ON holdfast_outbox (outbox, seq)
;

-- | One row that tells databases apart: see `primitives/database-identity/stored-id.ts`.
CREATE TABLE IF NOT EXISTS holdfast_database (
  one SMALLINT PRIMARY KEY,
  id VARCHAR(100) NOT NULL
)
;
