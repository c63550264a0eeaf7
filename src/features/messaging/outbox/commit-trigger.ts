/**
 * Wakes the relay on Postgres at the moment of a sender's commit, by a deferred trigger. A `NOTIFY` at the time of `send` would forbid
 * `PREPARE TRANSACTION`; the trigger sees which statement ends the transaction.
 *
 * Commits that notify run one at a time, so an advisory lock lets only one of each outbox do it. The relay finds concurrent ones in
 * its next round. For those and for prepared transactions, `writer/commit-wakes.ts` also watches the transaction from outside.
 */
import type { SqlMigration } from '../../../core/runtime/migrations/sql-schema.ts'
import { statements as commitTrigger } from './migrations/002-commit-trigger.postgres.sql'

/**
 * Set for the transaction. Caches and outboxes with logical decoding share the table, and need no notification.
 * Must agree with `migrations/002-commit-trigger.postgres.sql`.
 */
const setting = 'holdfast.wakes_relay'

export const commitTriggerMigration: SqlMigration = {
  name: 'commit-trigger',
  altersTable: 'holdfast_outbox',
  isOptional: true,
  postgres: commitTrigger,
}

/** In the `RETURNING` of an insert, these enable the trigger and give the id of the transaction. */
export const wakeUpColumns: string = `CAST(txid_current() AS text) AS transaction, set_config('${setting}', 'on', true) AS wakes`
