-- | `../target-index.ts` explains it.

ALTER TABLE holdfast_outbox ADD INDEX holdfast_outbox_target (outbox, target, seq), LOCK=NONE
;
