
CREATE TABLE IF NOT EXISTS holdfast_audit (
  name TEXT NOT NULL,
  number BIGINT NOT NULL,
  at BIGINT NOT NULL,
  entry TEXT NOT NULL,
  proof VARCHAR(64) NOT NULL,
  PRIMARY KEY (name, number)
)
;

CREATE TABLE IF NOT EXISTS holdfast_audit_head (
  name TEXT NOT NULL PRIMARY KEY,
  number BIGINT NOT NULL,
  link VARCHAR(64) NOT NULL
)
;
