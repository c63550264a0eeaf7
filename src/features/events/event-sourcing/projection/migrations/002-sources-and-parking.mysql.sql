
CREATE TABLE IF NOT EXISTS holdfast_projection_source (
  projection VARBINARY(1000) NOT NULL,
  generation INTEGER NOT NULL,
  aggregate VARBINARY(400) NOT NULL,
  position BIGINT NOT NULL,
  id VARBINARY(800) NOT NULL,
  PRIMARY KEY (projection, generation, aggregate)
) ENGINE=InnoDB
;

CREATE TABLE IF NOT EXISTS holdfast_projection_parked (
  projection VARBINARY(1000) NOT NULL,
  generation INTEGER NOT NULL,
  aggregate VARBINARY(400) NOT NULL,
  stream VARBINARY(800) NOT NULL,
  oldest BIGINT NOT NULL,
  newest BIGINT NOT NULL,
  unsent BIGINT NOT NULL,
  automatic SMALLINT NOT NULL,
  at BIGINT NOT NULL,
  PRIMARY KEY (projection, generation, aggregate, stream)
) ENGINE=InnoDB
;
