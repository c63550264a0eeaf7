-- | A restore or a subscription brings rows that another server has numbered. The time keeps them apart from this server's.
IF NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = 'holdfast_change'::regclass AND attname = 'began_at') THEN
  ALTER TABLE holdfast_change ADD COLUMN began_at TIMESTAMPTZ NOT NULL DEFAULT now(),
    DROP CONSTRAINT "holdfast_change_pkey", ADD PRIMARY KEY (feed, seq, began_at);
END IF
;
