-- | What the triggers write. A key is a JSON array of strings, and a row without keys is a reset.
CREATE TABLE IF NOT EXISTS holdfast_change (
  feed VARBINARY(32) NOT NULL,
  seq BIGINT NOT NULL AUTO_INCREMENT,
  old_key LONGTEXT CHARACTER SET utf8mb4,
  new_key LONGTEXT CHARACTER SET utf8mb4,
  PRIMARY KEY (feed, seq),
  KEY (seq)
) ENGINE=InnoDB
;

-- | The committed changes in batches, which are numbered without gaps: see `change-log.ts`.
CREATE TABLE IF NOT EXISTS holdfast_change_log (
  feed VARBINARY(32) NOT NULL,
  batch BIGINT NOT NULL,
  at BIGINT NOT NULL,
  seqs LONGTEXT CHARACTER SET utf8mb4 NOT NULL,
  changes LONGTEXT CHARACTER SET utf8mb4 NOT NULL,
  PRIMARY KEY (feed, batch)
) ENGINE=InnoDB
;

-- | The last batch that each follower has applied, and the process that polls for it.
CREATE TABLE IF NOT EXISTS holdfast_change_follower (
  feed VARBINARY(32) NOT NULL,
  name VARBINARY(900) NOT NULL,
  batch BIGINT NOT NULL,
  holder VARBINARY(400) NOT NULL,
  at BIGINT NOT NULL,
  PRIMARY KEY (feed, name)
) ENGINE=InnoDB
;

-- | One row for each followed table: see `feeds.ts`.
CREATE TABLE IF NOT EXISTS holdfast_change_feed (
  feed VARBINARY(32) NOT NULL PRIMARY KEY,
  definition LONGTEXT CHARACTER SET utf8mb4 NOT NULL,
  fingerprint LONGTEXT CHARACTER SET utf8mb4 NOT NULL,
  at BIGINT NOT NULL
) ENGINE=InnoDB
;
