
CREATE TABLE IF NOT EXISTS holdfast_answer (
  id TEXT COLLATE "C" NOT NULL,
  request TEXT COLLATE "C" NOT NULL,
  answer TEXT NOT NULL,
  forget_at BIGINT NOT NULL,
  PRIMARY KEY (id, request)
)
;
CREATE INDEX IF NOT EXISTS holdfast_answer_age ON holdfast_answer (forget_at)
;
