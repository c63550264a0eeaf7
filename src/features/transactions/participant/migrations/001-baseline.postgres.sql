
    CREATE TABLE IF NOT EXISTS holdfast_effects (
      scope  VARCHAR(200) NOT NULL,
      id     VARCHAR(400) NOT NULL,
      state  VARCHAR(10) NOT NULL,
      result TEXT NOT NULL,
      at_ms  BIGINT NOT NULL,
      PRIMARY KEY (scope, id)
    )
;

    CREATE INDEX IF NOT EXISTS holdfast_effects_age ON holdfast_effects (scope, at_ms)
;
