
CREATE TABLE IF NOT EXISTS holdfast_inbox (
  inbox TEXT NOT NULL,
  id TEXT NOT NULL,
  at INTEGER NOT NULL,
  PRIMARY KEY (inbox, id)
) WITHOUT ROWID
;
CREATE INDEX IF NOT EXISTS holdfast_inbox_age ON holdfast_inbox (inbox, at)
;
