-- | `../target-index.ts` explains it.

CREATE INDEX IF NOT EXISTS holdfast_outbox_target ON holdfast_outbox (outbox, target, seq) WHERE target <> 'cache'
;
