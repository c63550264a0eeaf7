
CREATE TABLE IF NOT EXISTS holdfast_fence (
  space TEXT NOT NULL,
  name TEXT NOT NULL,
  token BIGINT NOT NULL,
  PRIMARY KEY (space, name)
)
;
