
CREATE TABLE IF NOT EXISTS holdfast_inbox (
  inbox TEXT COLLATE "C" NOT NULL,
  id TEXT COLLATE "C" NOT NULL,
  at BIGINT NOT NULL,
  PRIMARY KEY (inbox, id)
)
;
CREATE INDEX IF NOT EXISTS holdfast_inbox_age ON holdfast_inbox (inbox, at)
;
