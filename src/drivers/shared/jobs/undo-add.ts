/**
 * Takes back a job that `addIn` has written to a wrong database.
 */
import type { TransactionPart } from '../../../core/ports/transaction.ts'

export function* undoAdd(outcome: unknown, scope: string, id: string): TransactionPart<void> {
  if (outcome === 'added')
    yield { text: 'DELETE FROM holdfast_job WHERE scope = ? AND id = ?', values: [scope, id] }
}
