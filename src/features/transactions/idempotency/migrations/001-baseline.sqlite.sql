
CREATE TABLE IF NOT EXISTS holdfast_answer (
  id TEXT NOT NULL,
  request TEXT NOT NULL,
  answer TEXT NOT NULL,
  forget_at INTEGER NOT NULL,
  PRIMARY KEY (id, request)
) WITHOUT ROWID
;
CREATE INDEX IF NOT EXISTS holdfast_answer_age ON holdfast_answer (forget_at)
;
