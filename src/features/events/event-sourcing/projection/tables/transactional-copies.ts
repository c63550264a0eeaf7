/**
 * Copies on Postgres and SQLite, where tables are created, dropped and renamed in the transaction of the checkpoint.
 */
import type { TransactionPart } from '../../../../../core/ports/transaction.ts'
import {
  type Checkpoint,
  findCheckpoint,
  insertCheckpoint,
  type ModelDefinition,
  selectCheckpoints,
  sql,
  tableNames,
} from '../checkpoint-table.ts'
import type { Transactions } from '../transactions.ts'
import {
  type CopyTables,
  lockForSwap,
  planAbandonment,
  planRebuild,
  promote,
  type SwapResult,
  statementsOf,
} from './copies.ts'
import { type Inheriting, inheritObjects, namingIndex } from './table-objects.ts'
import { findRetiredTables } from './table-owners.ts'
import { createBesideLive, restoreNames } from './unique-names.ts'

const shortLockWait = `SET LOCAL lock_timeout = '500ms'`

export function transactionalCopies(
  model: ModelDefinition,
  { run }: Pick<Transactions<unknown>, 'run'>,
): CopyTables {
  const runInheriting = <Result>(part: (inheriting: Inheriting) => TransactionPart<Result>) =>
    namingIndex(model, (inheriting) => run(() => part(inheriting)))
  return {
    createLive: () => run(() => createLive(model)),
    beginRebuild: (request) =>
      runInheriting(function* (inheriting) {
        const plan = yield* planRebuild(model, request)
        const copy = { role: 'next', generation: plan.generation } as const
        if (plan.isNew) {
          yield* drop(plan.leftover?.tables ?? [])
          yield* insertCheckpoint(model, copy, 'active')
          yield* createBesideLive(model, copy.generation)
        }
        yield* inheritObjects(model, plan.live, copy.generation, inheriting)
        return plan
      }),
    abandon: (next) =>
      run(function* () {
        if (!(yield* planAbandonment(model, next))) return false
        // The live copy is locked while the DROP waits for a reader.
        if (model.dialect === 'postgres') yield sql(shortLockWait)
        yield* drop(next.tables)
        return true
      }),
    swap: (live, next) => runInheriting((inheriting) => swap(model, live, next, inheriting)),
  }
}

function* createLive(model: ModelDefinition): TransactionPart<void> {
  const { rows } = yield sql(selectCheckpoints, model.path)
  if (findCheckpoint(rows, 'live') !== undefined) return
  // Of two concurrent CREATE TABLE IF NOT EXISTS for one table, Postgres fails the second.
  if (model.dialect === 'postgres')
    yield sql(`SELECT 1 FROM pg_advisory_xact_lock(hashtext('projections'))`)
  const copy = { role: 'live', generation: 1 } as const
  if (!(yield* insertCheckpoint(model, copy, 'active'))) return
  for (const text of statementsOf(model, copy)) yield sql(text)
}

/** Later tables may refer to earlier ones, so they go first. */
function* drop(names: readonly string[]): TransactionPart<void> {
  for (const name of names.toReversed()) yield sql(`DROP TABLE IF EXISTS "${name}"`)
}

function* swap(
  model: ModelDefinition,
  live: Checkpoint,
  next: Checkpoint,
  inheriting: Inheriting,
): TransactionPart<SwapResult | undefined> {
  if ((yield* lockForSwap(model, live, next)) === undefined) return undefined
  const dropped = yield* inheritObjects(model, live, next.generation, inheriting)
  // New readers queue behind a DROP that waits for an old one, so it must not wait long.
  if (model.dialect === 'postgres') yield sql(shortLockWait)
  yield* drop(Object.keys(model.tables))
  for (const [name, built] of Object.entries(tableNames(model, next)))
    yield sql(`ALTER TABLE "${built}" RENAME TO "${name}"`)
  yield* restoreNames(model, next.generation)
  yield* promote(model, live, next)
  return { dropped, retired: yield* findRetiredTables(model) }
}
