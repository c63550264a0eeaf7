
CREATE TABLE IF NOT EXISTS holdfast_projection_source (
  projection TEXT NOT NULL,
  generation INTEGER NOT NULL,
  aggregate TEXT NOT NULL,
  position BIGINT NOT NULL,
  id TEXT NOT NULL,
  PRIMARY KEY (projection, generation, aggregate)
)
;

CREATE TABLE IF NOT EXISTS holdfast_projection_parked (
  projection TEXT NOT NULL,
  generation INTEGER NOT NULL,
  aggregate TEXT NOT NULL,
  stream TEXT NOT NULL,
  oldest BIGINT NOT NULL,
  newest BIGINT NOT NULL,
  unsent BIGINT NOT NULL,
  automatic SMALLINT NOT NULL,
  at BIGINT NOT NULL,
  PRIMARY KEY (projection, generation, aggregate, stream)
)
;
