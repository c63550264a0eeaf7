CREATE TABLE IF NOT EXISTS holdfast_shard_row (
  id BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, scope VARCHAR(255) NOT NULL, shard_key VARCHAR(255) NOT NULL,
  table_name VARCHAR(255) NOT NULL, verb VARCHAR(16) NOT NULL, old_row TEXT, new_row TEXT,
  version INT NOT NULL DEFAULT 0, UNIQUE (scope, shard_key, id))
;
-- | Triggers use it to give lastval() its value back: see appendEventOnPostgres in src/sharding/row-log/log.ts.
CREATE SEQUENCE IF NOT EXISTS holdfast_shard_row_lastval MINVALUE -9223372036854775808 CYCLE OWNED BY holdfast_shard_row.version
;
GRANT USAGE, UPDATE ON SEQUENCE holdfast_shard_row_lastval TO PUBLIC
;
