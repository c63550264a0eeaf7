-- | What the triggers write. A key is a JSON array of strings, and a row without keys is a reset.
CREATE TABLE IF NOT EXISTS holdfast_change (
  feed TEXT COLLATE "C" NOT NULL,
  seq BIGSERIAL NOT NULL,
  old_key TEXT,
  new_key TEXT,
  PRIMARY KEY (feed, seq)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000, vacuum_truncate = false)
;

-- | The committed changes in batches, which are numbered without gaps: see `change-log.ts`.
CREATE TABLE IF NOT EXISTS holdfast_change_log (
  feed TEXT COLLATE "C" NOT NULL,
  batch BIGINT NOT NULL,
  at BIGINT NOT NULL,
  seqs TEXT NOT NULL,
  changes TEXT NOT NULL,
  PRIMARY KEY (feed, batch)
)
;

-- | The last batch that each follower has applied, and the process that polls for it.
CREATE TABLE IF NOT EXISTS holdfast_change_follower (
  feed TEXT COLLATE "C" NOT NULL,
  name TEXT COLLATE "C" NOT NULL,
  batch BIGINT NOT NULL,
  holder TEXT COLLATE "C" NOT NULL,
  at BIGINT NOT NULL,
  PRIMARY KEY (feed, name)
)
;

-- | One row for each followed table: see `feeds.ts`.
CREATE TABLE IF NOT EXISTS holdfast_change_feed (
  feed TEXT COLLATE "C" NOT NULL PRIMARY KEY,
  definition TEXT NOT NULL,
  fingerprint TEXT NOT NULL,
  at BIGINT NOT NULL
)
;
