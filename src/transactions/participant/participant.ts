/**
 * A saga or TCC participant over SQL batches. A marker for each id ensures that the effect is applied once and undone once,
 * although requests arrive late, twice or out of order. An undo that arrives first leaves a tombstone, which rejects the late
 * apply.
 */
import { InvalidArgumentError, OutcomeUnknownError } from '../../errors.ts'
import type { SqlDatabase } from '../../ports/sql-database.ts'
import type { SqlOutcome, SqlStatement } from '../../runtime/sql.ts'
import { type EffectKey, effectMarker, effectOnce } from '../idempotency/idempotent-effect.ts'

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

/** How often an undo retries when the apply arrives between its two batches. Once is normally enough. */
const conflictsMax = 5

/** `scope` separates participants that share a table. `nowMs` timestamps the markers. */
export function participant(
  db: SqlDatabase,
  options: { readonly scope: string; readonly table?: string; readonly nowMs?: () => number },
): Participant {
  const { nowMs, ...location } = options
  const key = (id: string): EffectKey => ({ ...location, id, ...(nowMs ? { atMs: nowMs() } : {}) })

  return {
    async apply(id, statements, result = null) {
      const effectOptions = { ...key(id), result, onRefused: { result: null } }
      const effect = await effectOnce(db, effectOptions, statements)
      if (effect.applied) return { status: 'applied', first: true, result: effect.result }
      if (effect.reason === 'duplicate') {
        return { status: 'applied', first: false, result: effect.result }
      }
      if (effect.reason === 'undone') return { status: 'undone' }
      const { refusedAt } = effect
      return { status: 'refused', ...(refusedAt === undefined ? {} : { refusedAt }) }
    },

    async undo(id, statements) {
      const marker = effectMarker(db, key(id))
      for (let conflict = 0; conflict < conflictsMax; conflict += 1) {
        const outcome = await db.run({
          statements: [marker.change('applied', 'undone'), ...statements],
        })
        const { refusedAt } = outcome
        if (refusedAt === undefined) return { status: 'undone', was: 'applied' }
        if (refusedAt > 0) return { status: 'refused', refusedAt: refusedAt - 1, outcome }
        const tombstone = await db.run({ statements: [marker.insert('undone', null)] })
        if (tombstone.refusedAt === undefined) return { status: 'undone', was: 'nothing' }
        const current = await marker.read()
        if (current?.state === 'confirmed') throw outOfOrderError(id, 'undone', 'confirmed')
        if (current?.state === 'undone') return { status: 'undone', was: 'undone' }
        if (current?.state === 'refused') return { status: 'undone', was: 'nothing' }
      }
      throw new OutcomeUnknownError(`"${id}" changed ${conflictsMax} times while it was undone`)
    },
  }
}

/** No coordinator asks for both a confirm and a cancel, nor for a confirm without its try. */
export function outOfOrderError(
  id: string,
  requested: string,
  state: string,
): InvalidArgumentError {
  const actual = state === 'new' ? 'was never applied' : `is ${state}`
  return new InvalidArgumentError(`"${id}" ${actual}, so it cannot be ${requested}`, {
    details: { id, state },
  })
}
