/**
 * Names of `holdfast/transactions` that have a signature of 0.1 beside the current one.
 */
import { requireInteger } from '../../ports/arguments.ts'
import type { SqlDatabase } from '../../ports/sql-database.ts'
import { lazyModule } from '../../runtime/lazy-module.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { idempotency as currentIdempotency } from '../../transactions/idempotency/idempotency.ts'
import * as effects from '../../transactions/idempotency/idempotent-effect.ts'
import { participant as currentParticipant } from '../../transactions/participant/node-participant.ts'
import {
  participant as formerParticipant,
  type Participant,
} from '../../transactions/participant/participant.ts'
import { saga as currentSaga } from '../../transactions/saga/saga.ts'
import { byFirstArgument, deferred } from '../dispatch.ts'
import {
  saga as formerSaga,
  type SagaDefinition,
  type SagaOptions,
} from '../restored/saga/definition.ts'
import type { AnyRecordStore } from '../stores/current-stores.ts'
import type { Idempotency, IdempotencyOptions } from './idempotency.ts'

const idempotencyCode = lazyModule(() => import('./idempotency.ts'))

interface SagaOf01 {
  /** @deprecated Use `saga(node, name, options)`, and mark the pivot with `pivot: true`. */
  // biome-ignore lint/style/useShorthandFunctionType: editors read the tag from a call signature
  <Input = unknown>(
    name: string,
    options: SagaOptions<Input>,
  ): SagaDefinition<Input, Record<never, never>>
}

interface IdempotencyOf01 {
  /** @deprecated Use `idempotency(node, name, { ttlMs })`. */
  // biome-ignore lint/style/useShorthandFunctionType: editors read the tag from a call signature
  (runtime: Runtime, records: AnyRecordStore, options?: IdempotencyOptions): Idempotency
}

interface ParticipantOf01 {
  /** @deprecated Use `participant(node, name)`. */
  // biome-ignore lint/style/useShorthandFunctionType: editors read the tag from a call signature
  (
    db: SqlDatabase,
    options: { readonly scope: string; readonly table?: string; readonly nowMs?: () => number },
  ): Participant
}

const formerIdempotency: IdempotencyOf01 = (runtime, records, options = {}) => {
  requireInteger('holdMs', options.holdMs ?? 10_000, 100, 3_600_000)
  requireInteger('responseLengthMax', options.responseLengthMax ?? 1, 1, 524_288)
  const opened = openOnce(async () =>
    (await idempotencyCode()).idempotency(runtime, records, options),
  )
  return deferred(opened, ['run'])
}

type CurrentSaga = typeof currentSaga
// The current signatures come first for calls, and last for `ReturnType` and `Parameters`.
export interface SagaFactory extends CurrentSaga, SagaOf01, CurrentSaga {}

/**
 * Defines a saga: durable steps that all complete or are compensated in reverse order. If the process crashes, another one
 * continues. A step can run more than once, so make it idempotent by its `id`.
 */
export const saga: SagaFactory = /* @__PURE__ */ byFirstArgument(
  currentSaga,
  'substring', // in 0.1 the name came first
  formerSaga,
)

type CurrentIdempotency = typeof currentIdempotency
export interface IdempotencyFactory
  extends CurrentIdempotency,
    IdempotencyOf01,
    CurrentIdempotency {}

/**
 * Defines a scope of idempotency keys: a request that is retried with the same id gets the stored response of the first.
 * The work can run again after a crash, so pass `attempt.id` on or use `attempt.keep`.
 */
export const idempotency: IdempotencyFactory = /* @__PURE__ */ byFirstArgument(
  currentIdempotency,
  'timers',
  formerIdempotency,
)

type CurrentParticipant = typeof currentParticipant
export interface ParticipantFactory
  extends CurrentParticipant,
    ParticipantOf01,
    CurrentParticipant {}

/**
 * Makes the steps of a saga or TCC idempotent in your own database transaction. `apply`, `confirm` and `undo` each take
 * effect once for an id, and an `apply` that arrives after its `undo` is refused.
 */
export const participant: ParticipantFactory = /* @__PURE__ */ byFirstArgument(
  currentParticipant,
  'dialect',
  formerParticipant,
)

/** @deprecated Use `participant(node, name).apply(database, id, statements)`. */
export const effectOnce: typeof effects.effectOnce = effects.effectOnce

/** @deprecated `participant` creates its table; `npx holdfast migrate` prints the SQL. */
export const effectOnceTables: string = effects.effectOnceTables

/** @deprecated `participant` creates its table; `npx holdfast migrate` prints the SQL. */
export const effectTables: typeof effects.effectTables = effects.effectTables

/**
 * Deletes at most `limit` notes that are older than `beforeMs`.
 * @returns how many; repeat while it equals `limit`.
 * @deprecated Use `retainMs` of `participant(node, name, options)`.
 */
export async function purgeEffects(
  db: SqlDatabase,
  {
    table = 'holdfast_effects',
    beforeMs,
    limit,
  }: { table?: string; beforeMs: number; limit: number },
): Promise<number> {
  // Throws unless the name is a plain SQL name.
  effects.effectTables(table)
  const sql = `DELETE FROM ${table} WHERE (scope, id) IN
    (SELECT scope, id FROM ${table} WHERE at_ms < ?1 ORDER BY at_ms, scope, id LIMIT ?2)`
  const { results } = await db.run({ statements: [{ sql, parameters: [beforeMs, limit] }] })
  return results[0]?.changes ?? 0
}
