/**
 * Recognises a second `apply` of one id in one transaction, which cannot be a retry. A connection outlasts its transactions,
 * so the database must say whether that of the first `apply` is still open. Postgres numbers its transactions. MySQL and
 * SQLite do not, so an `apply` leaves a savepoint there, which ends with its transaction.
 */

import { hasErrorCode, messagesOf } from '../../../core/errors/client-error.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import type { StatementRunner } from '../../../core/sql/join/runner.ts'
import type { Steps } from './savepoints.ts'

export interface Apply {
  readonly scope: string
  readonly id: string
  /** Only Postgres has one. */
  readonly transactionId: string | undefined
}

/** Clients cache the text of each statement, so savepoints have few names. */
const appliesMax = 100

class RecentApplies {
  /** A ring buffer. */
  readonly #slots: Apply[] = []
  #count = 0;

  *add(runner: StatementRunner, apply: Apply): Generator<unknown, void> {
    const slot = this.#count % appliesMax
    this.#count += 1
    this.#slots[slot] = apply
    if (needsSavepoint(runner)) yield runner.run({ text: savepointOf(slot), values: [] })
  }

  /** Whether the open transaction has applied this id. If so, it must roll back, because its later savepoints are gone. */
  *has(runner: StatementRunner, { scope, id, transactionId }: Apply): Steps {
    for (const [slot, earlier] of this.#slots.entries()) {
      if (earlier.id !== id || earlier.scope !== scope) continue
      if (earlier.transactionId !== transactionId) continue
      if (!needsSavepoint(runner)) return true
      try {
        yield runner.run({ text: `RELEASE ${savepointOf(slot)}`, values: [] })
        return true
      } catch (error) {
        if (!isMissingSavepoint(error)) throw error
      }
    }
    return false
  }
}

const savepointOf = (slot: number): string => `SAVEPOINT holdfast_applied_${slot}`

const isMissingSavepoint = (error: unknown): boolean =>
  hasErrorCode(error, /^1305$/) || messagesOf(error).includes('no such savepoint')

const needsSavepoint = (runner: StatementRunner): boolean =>
  runner.dialect !== 'postgres' && (runner.sync || !runner.isOneTransaction)

const byHandle = processWide(
  'participant.recentApplies',
  () => new WeakMap<object, RecentApplies>(),
)

/** @param handle a connection, or the object of a transaction. */
export function recentAppliesOf(handle: object): RecentApplies {
  const applies = byHandle.get(handle) ?? new RecentApplies()
  byHandle.set(handle, applies)
  return applies
}
