/**
 * Wakes the relay on Postgres at the moment of a sender's commit, by a deferred trigger. A `NOTIFY` at the time of `send` would forbid
 * `PREPARE TRANSACTION`; the trigger sees which statement ends the transaction.
 *
 * Commits that notify run one at a time, so an advisory lock lets only one of each outbox do it. The relay finds concurrent ones in
 * its next round. For those and for prepared transactions, `commit-wakes.ts` also watches the transaction from outside.
 */
import type { PartStatement } from '../../ports/transaction.ts'
import type { SqlMigration } from '../../runtime/migrations/sql-schema.ts'
import { postgresMigrationLock } from '../../runtime/migrations/sql-statements.ts'

/** Set for the transaction. Caches and outboxes with logical decoding share the table, and need no notification. */
const setting = 'holdfast.wakes_relay'

export const commitTriggerMigration: SqlMigration = {
  name: 'commit-trigger',
  altersTable: 'holdfast_outbox',
  isOptional: true,
  postgres: [
    `
CREATE OR REPLACE FUNCTION holdfast_outbox_notify() RETURNS trigger LANGUAGE plpgsql AS $notify$
BEGIN
  IF current_setting('${setting}', true) = 'on' AND (current_setting('max_prepared_transactions') = '0'
    OR current_query() COLLATE "C" ~* '^[[:space:]]*(commit|end)[^;]*[;[:space:]]*$')
  THEN
    IF pg_try_advisory_xact_lock(${postgresMigrationLock + 2}, hashtext(NEW.outbox)) THEN
      PERFORM pg_notify('holdfast_database', NEW.outbox);
    END IF;
  END IF;
  RETURN NULL;
END $notify$`,
    `
IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = 'holdfast_outbox'::regclass AND tgname = 'holdfast_outbox_notify')
THEN CREATE CONSTRAINT TRIGGER holdfast_outbox_notify AFTER INSERT ON holdfast_outbox
  DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION holdfast_outbox_notify();
END IF`,
  ],
}

/** Makes an insert on Postgres enable the trigger, and return the id of its transaction. */
export const withWakeUp = ({ text, values }: PartStatement): PartStatement => ({
  text: `${text} RETURNING CAST(txid_current() AS text) AS transaction, set_config('${setting}', 'on', true) AS wakes`,
  values,
})
