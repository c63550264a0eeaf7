
CREATE TABLE IF NOT EXISTS holdfast_outbox (
  outbox TEXT COLLATE "C" NOT NULL,
  seq BIGSERIAL NOT NULL,
  target TEXT NOT NULL,
  id TEXT NOT NULL,
  message TEXT NOT NULL,
  at BIGINT NOT NULL,
  reason TEXT,
  PRIMARY KEY (outbox, seq)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000)
;

-- | One row that tells databases apart: see `primitives/database-identity/stored-id.ts`.
CREATE TABLE IF NOT EXISTS holdfast_database (
  one SMALLINT PRIMARY KEY,
  id VARCHAR(100) NOT NULL
)
;
