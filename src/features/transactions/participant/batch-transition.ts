/**
 * Follows the table of transitions on a database that only runs batches. It cannot lock the marker, so each write states what
 * it expects, and the marker is read only after the writes have failed.
 */
import { OutcomeUnknownError } from '../../../core/errors/errors.ts'
import type { SqlDatabase } from '../../../core/ports/sql-database.ts'
import type { SqlOutcome, SqlStatement } from '../../../core/runtime/sql.ts'
import { type EffectKey, type EffectState, effectMarker } from './batch-marker.ts'
import {
  type MarkerState,
  type Operation,
  outOfOrderError,
  participles,
  transitionOf,
} from './transitions.ts'

export type BatchTransition =
  /** It has changed the marker. */
  | { readonly kind: 'changed'; readonly before: MarkerState }
  /** The statement at this index did not meet its `expect`, so none took effect. */
  | { readonly kind: 'unmet'; readonly refusedAt: number; readonly outcome: SqlOutcome }
  | { readonly kind: 'replayed'; readonly before: MarkerState; readonly result: unknown }

export interface BatchRequest {
  readonly operation: Operation
  readonly statements: readonly SqlStatement[]
  /** Stored with the marker of an `apply`. */
  readonly result?: unknown
}

/** The states in which a write is attempted without a read, the likelier one first. */
const guesses: readonly MarkerState[] = ['applied', 'new']
/** How often it starts again when another request has changed the marker between two batches. Once is normally enough. */
const conflictsMax = 5

/** @throws {InvalidArgumentError} the table rejects the operation. */
export async function runBatchTransition(
  database: SqlDatabase,
  key: EffectKey,
  { operation, statements, result = null }: BatchRequest,
): Promise<BatchTransition> {
  const marker = effectMarker(database, key)
  const write = (from: MarkerState, to: EffectState, stored: unknown): SqlStatement =>
    from === 'new' ? marker.insert(to, stored) : marker.change(from, to)

  /** @returns `undefined` if the marker is in another state, or the operation writes nothing in this one. */
  async function attempt(before: MarkerState): Promise<BatchTransition | undefined> {
    const transition = transitionOf(operation, before)
    if (!('to' in transition)) return undefined
    const work = transition.action === 'work' ? statements : []
    const batch = [write(before, transition.to, result), ...work]
    const outcome = await database.run({ statements: batch })
    if (outcome.refusedAt === undefined) return { kind: 'changed', before }
    if (outcome.refusedAt === 0) return undefined
    if (transition.action === 'work' && transition.ifRefused !== undefined) {
      const refusal = await database.run({
        statements: [write(before, transition.ifRefused, null)],
      })
      if (refusal.refusedAt !== undefined) return undefined
    }
    return { kind: 'unmet', refusedAt: outcome.refusedAt - 1, outcome }
  }

  for (let conflict = 0; conflict < conflictsMax; conflict += 1) {
    for (const guess of guesses) {
      const done = await attempt(guess)
      if (done !== undefined) return done
    }
    const current = await marker.read()
    const before = current?.state ?? 'new'
    const { action } = transitionOf(operation, before)
    if (action === 'reject') throw outOfOrderError(key.id, operation, before)
    if (action === 'replay') return { kind: 'replayed', before, result: current?.result }
  }
  throw new OutcomeUnknownError(
    `"${key.id}" changed ${conflictsMax} times while it was ${participles[operation]}`,
  )
}
