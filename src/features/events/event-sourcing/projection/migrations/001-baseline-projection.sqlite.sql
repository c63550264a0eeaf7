
CREATE TABLE IF NOT EXISTS holdfast_projection (
  projection TEXT NOT NULL,
  role TEXT NOT NULL,
  generation INTEGER NOT NULL,
  version INTEGER NOT NULL,
  tables TEXT NOT NULL,
  position BIGINT NOT NULL DEFAULT 0,
  id TEXT NOT NULL DEFAULT '',
  paused SMALLINT NOT NULL DEFAULT 0,
  PRIMARY KEY (projection, role)
)
;
