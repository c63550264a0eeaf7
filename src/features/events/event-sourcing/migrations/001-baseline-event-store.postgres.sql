
CREATE TABLE IF NOT EXISTS holdfast_event (
  seq BIGSERIAL PRIMARY KEY,
  aggregate TEXT COLLATE "C" NOT NULL,
  key TEXT COLLATE "C" NOT NULL,
  revision BIGINT NOT NULL,
  id TEXT COLLATE "C" NOT NULL,
  events TEXT NOT NULL,
  at BIGINT NOT NULL,
  UNIQUE (aggregate, key, revision),
  UNIQUE (id, aggregate, key)
)
;

CREATE TABLE IF NOT EXISTS holdfast_event_pending (
  aggregate TEXT COLLATE "C" NOT NULL,
  seq BIGINT NOT NULL,
  PRIMARY KEY (aggregate, seq)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000)
;

CREATE TABLE IF NOT EXISTS holdfast_event_order (
  aggregate TEXT COLLATE "C" NOT NULL,
  position BIGINT NOT NULL,
  seq BIGINT NOT NULL UNIQUE,
  PRIMARY KEY (aggregate, position)
)
;

CREATE TABLE IF NOT EXISTS holdfast_event_head (
  aggregate TEXT PRIMARY KEY,
  position BIGINT NOT NULL
)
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
