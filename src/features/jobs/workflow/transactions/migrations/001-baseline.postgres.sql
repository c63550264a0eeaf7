
CREATE TABLE IF NOT EXISTS holdfast_workflow_step (
  scope TEXT NOT NULL,
  id TEXT NOT NULL,
  run TEXT NOT NULL,
  closed INTEGER NOT NULL,
  result TEXT NOT NULL,
  at_ms BIGINT NOT NULL,
  PRIMARY KEY (scope, id)
)
;
CREATE INDEX IF NOT EXISTS holdfast_workflow_step_age ON holdfast_workflow_step (scope, at_ms)
;
