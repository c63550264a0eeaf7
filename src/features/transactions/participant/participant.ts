/**
 * A saga or TCC participant over SQL batches. A marker for each id ensures that the effect is applied once and undone once,
 * although requests arrive late, twice or out of order. An undo that arrives first leaves a tombstone, which rejects the late
 * apply.
 */
import type { SqlDatabase } from '../../../core/ports/sql-database.ts'
import type { SqlOutcome, SqlStatement } from '../../../core/runtime/sql.ts'
import type { EffectKey } from './batch-marker.ts'
import { runBatchTransition } from './batch-transition.ts'

export interface Participant {
  /**
   * Applies the statements once. A refusal (an `expect` that was not met) is remembered: the same id is
   * refused for ever, since the caller may have acted on the refusal.
   */
  apply(id: string, statements: readonly SqlStatement[], result?: unknown): Promise<Applied>
  /**
   * Undoes what `apply` did under this id, once. If nothing was done, it leaves a tombstone that refuses
   * a late `apply` (empty rollback; after it the original cannot hang).
   */
  undo(id: string, statements: readonly SqlStatement[]): Promise<Undone>
}

export type Applied =
  | { readonly status: 'applied'; readonly first: boolean; readonly result: unknown }
  /** `refusedAt` is the index of the failed statement. It is absent for a replayed refusal. */
  | { readonly status: 'refused'; readonly refusedAt?: number }
  /** It was undone before it came, or after: do not treat it as done. */
  | { readonly status: 'undone' }

export type Undone =
  | { readonly status: 'undone'; readonly was: 'applied' | 'nothing' | 'undone' }
  /** The undoing statements did not meet their `expect`: nothing was changed. */
  | { readonly status: 'refused'; readonly refusedAt: number; readonly outcome: SqlOutcome }

/** `scope` separates participants that share a table. `nowMs` timestamps the markers. */
export function participant(
  db: SqlDatabase,
  options: { readonly scope: string; readonly nowMs?: () => number },
): Participant {
  const { scope, nowMs } = options
  const key = (id: string): EffectKey => ({ scope, id, ...(nowMs ? { atMs: nowMs() } : {}) })

  return {
    async apply(id, statements, result = null) {
      const done = await runBatchTransition(db, key(id), { operation: 'apply', statements, result })
      if (done.kind === 'changed') return { status: 'applied', first: true, result }
      if (done.kind === 'unmet') return { status: 'refused', refusedAt: done.refusedAt }
      if (done.before === 'refused' || done.before === 'undone') return { status: done.before }
      return { status: 'applied', first: false, result: done.result }
    },

    async undo(id, statements) {
      const done = await runBatchTransition(db, key(id), { operation: 'undo', statements })
      if (done.kind === 'unmet')
        return { status: 'refused', refusedAt: done.refusedAt, outcome: done.outcome }
      const { before } = done
      const was = before === 'applied' || before === 'undone' ? before : 'nothing'
      return { status: 'undone', was }
    },
  }
}
