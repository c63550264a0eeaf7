
CREATE TABLE IF NOT EXISTS holdfast_event (
  seq INTEGER PRIMARY KEY AUTOINCREMENT,
  aggregate TEXT NOT NULL,
  key TEXT NOT NULL,
  revision BIGINT NOT NULL,
  id TEXT NOT NULL,
  events TEXT NOT NULL,
  at BIGINT NOT NULL,
  UNIQUE (aggregate, key, revision),
  UNIQUE (id, aggregate, key)
)
;
CREATE INDEX IF NOT EXISTS holdfast_event_order ON holdfast_event (aggregate, seq)
;

CREATE TABLE IF NOT EXISTS holdfast_event_snapshot (
  aggregate TEXT NOT NULL,
  key TEXT NOT NULL,
  version INTEGER NOT NULL,
  revision BIGINT NOT NULL,
  state TEXT NOT NULL,
  PRIMARY KEY (aggregate, key, version)
)
;
