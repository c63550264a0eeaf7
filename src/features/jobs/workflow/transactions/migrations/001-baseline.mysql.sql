
CREATE TABLE IF NOT EXISTS holdfast_workflow_step (
  scope VARBINARY(1200) NOT NULL,
  id VARBINARY(800) NOT NULL,
  run VARCHAR(200) NOT NULL,
  closed INTEGER NOT NULL,
  result LONGTEXT NOT NULL,
  at_ms BIGINT NOT NULL,
  PRIMARY KEY (scope, id),
  KEY holdfast_workflow_step_age (scope, at_ms)
) ENGINE=InnoDB CHARACTER SET utf8mb4
;
