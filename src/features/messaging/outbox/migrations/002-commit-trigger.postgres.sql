-- | Notifies the relay when a sender commits. `../commit-trigger.ts` explains it. The advisory lock's class is
-- | `postgresMigrationLock` + 2.

CREATE OR REPLACE FUNCTION holdfast_outbox_notify() RETURNS trigger LANGUAGE plpgsql AS $notify$
BEGIN
  IF current_setting('holdfast.wakes_relay', true) = 'on' AND (current_setting('max_prepared_transactions') = '0'
    OR current_query() COLLATE "C" ~* '^[[:space:]]*(commit|end)[^;]*[;[:space:]]*$')
  THEN
    IF pg_try_advisory_xact_lock(1752132710, hashtext(NEW.outbox)) THEN
      PERFORM pg_notify('holdfast_database', NEW.outbox);
    END IF;
  END IF;
  RETURN NULL;
END $notify$
;

IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = 'holdfast_outbox'::regclass AND tgname = 'holdfast_outbox_notify')
THEN CREATE CONSTRAINT TRIGGER holdfast_outbox_notify AFTER INSERT ON holdfast_outbox
  DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION holdfast_outbox_notify();
END IF
;
