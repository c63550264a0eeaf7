-- | `../target-index.ts` explains it. MySQL has no `ADD INDEX IF NOT EXISTS`.

SET @holdfast_statement = IF(EXISTS (SELECT 1 FROM information_schema.statistics
    WHERE table_schema = DATABASE() AND table_name = 'holdfast_outbox' AND index_name = 'holdfast_outbox_target'),
  'DO 0', 'ALTER TABLE holdfast_outbox ADD INDEX holdfast_outbox_target (outbox, target, seq), LOCK=NONE')
;
PREPARE holdfast_statement FROM @holdfast_statement
;
EXECUTE holdfast_statement
;
DEALLOCATE PREPARE holdfast_statement
;
