/**
 * Copies on Postgres and SQLite, where tables are created, dropped and renamed in the transaction of the checkpoint.
 */
import type { TransactionPart } from '../../../../ports/transaction.ts'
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
import { type CopyTables, lockForSwap, planRebuild, promote, statementsOf } from './copies.ts'
import { inheritObjects } from './table-objects.ts'
import { createBesideLive, restoreNames } from './unique-names.ts'

export function transactionalCopies(
  model: ModelDefinition,
  { run }: Pick<Transactions<unknown>, 'run'>,
): CopyTables {
  return {
    createLive: () => run(() => createLive(model)),
    beginRebuild: (heads, discarded) =>
      run(function* () {
        const plan = yield* planRebuild(model, heads, discarded)
        const copy = { role: 'next', generation: plan.generation } as const
        if (plan.isNew) {
          yield* drop(plan.leftover?.tables ?? [])
          yield* insertCheckpoint(model, copy, 'active')
          yield* createBesideLive(model, copy.generation)
        }
        yield* inheritObjects(model, plan.live, copy.generation)
        return plan
      }),
    swap: (live, next) => run(() => swap(model, live, next)),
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
): TransactionPart<readonly string[] | undefined> {
  if ((yield* lockForSwap(model, live, next)) === undefined) return undefined
  const dropped = yield* inheritObjects(model, live, next.generation)
  // New readers queue behind a DROP that waits for an old one, so it must not wait long.
  if (model.dialect === 'postgres') yield sql(`SET LOCAL lock_timeout = '500ms'`)
  yield* drop(Object.keys(model.tables))
  for (const [name, built] of Object.entries(tableNames(model, next)))
    yield sql(`ALTER TABLE "${built}" RENAME TO "${name}"`)
  yield* restoreNames(model, next.generation)
  yield* promote(model, live, next)
  return dropped
}
