
CREATE TABLE IF NOT EXISTS holdfast_effects (
  scope VARBINARY(600) NOT NULL,
  id VARBINARY(1200) NOT NULL,
  state VARCHAR(10) NOT NULL,
  result MEDIUMTEXT NOT NULL,
  at_ms BIGINT NOT NULL,
  PRIMARY KEY (scope, id),
  KEY holdfast_effects_age (scope, at_ms)
) ENGINE=InnoDB CHARACTER SET utf8mb4
;
