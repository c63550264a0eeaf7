-- | What the triggers write. A key is a JSON array of strings, and a row without keys is a reset.
CREATE TABLE IF NOT EXISTS holdfast_change (
  feed TEXT NOT NULL,
  seq INTEGER PRIMARY KEY AUTOINCREMENT,
  old_key TEXT,
  new_key TEXT
)
;

CREATE INDEX IF NOT EXISTS holdfast_change_by_feed ON holdfast_change (feed, seq)
;

-- | The committed changes in batches, which are numbered without gaps: see `change-log.ts`.
CREATE TABLE IF NOT EXISTS holdfast_change_log (
  feed TEXT NOT NULL,
  batch INTEGER NOT NULL,
  at INTEGER NOT NULL,
  seqs TEXT NOT NULL,
  changes TEXT NOT NULL,
  PRIMARY KEY (feed, batch)
)
;

-- | The last batch that each follower has applied, and the process that polls for it.
CREATE TABLE IF NOT EXISTS holdfast_change_follower (
  feed TEXT NOT NULL,
  name TEXT NOT NULL,
  batch INTEGER NOT NULL,
  holder TEXT NOT NULL,
  at INTEGER NOT NULL,
  PRIMARY KEY (feed, name)
)
;

-- | One row for each followed table: see `feeds.ts`.
CREATE TABLE IF NOT EXISTS holdfast_change_feed (
  feed TEXT NOT NULL PRIMARY KEY,
  definition TEXT NOT NULL,
  fingerprint TEXT NOT NULL,
  at INTEGER NOT NULL
)
;
