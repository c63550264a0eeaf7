-- | `../target-index.ts` explains it. A plain build blocks senders, so a large table is left to the operator.

IF pg_relation_size('holdfast_outbox'::regclass) < 16000000 THEN
  CREATE INDEX IF NOT EXISTS holdfast_outbox_target ON holdfast_outbox (outbox, target COLLATE "C", seq) WHERE target <> 'cache';
END IF
;
