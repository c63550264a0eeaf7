/**
 * The read model of a projection: everything that it stores in the database `into`.
 */

import { ConfigurationError } from '../../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { Database, TransactionPart } from '../../../../core/ports/transaction.ts'
import { openOnce } from '../../../../core/runtime/lifecycle/open-once.ts'
import { ensureSchema } from '../../../../core/runtime/migrations/sql-target.ts'
import { migratedDatabase } from '../../../../core/sql/join/run-alone.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import { type Batches, type Callbacks, createBatches, type Source } from './batches.ts'
import {
  type Checkpoint,
  type Checkpoints,
  changePhase,
  crashMarkName,
  insertCursors,
  isOwn,
  type ModelDefinition,
  projectionSchema,
  readDormantCursors,
  selectCheckpoints,
  writeCrashMark,
} from './checkpoint-table.ts'
import type { CrashMarks } from './crash-guard.ts'
import { erasureNoteName, unerasedGeneration } from './erasures.ts'
import { createOwnSignature, type OwnSignature } from './own-signature.ts'
import {
  findParked,
  newParkedRow,
  type ParkedRow,
  parseParked,
  readParked,
  replaceRow,
  requireRoom,
  type StreamName,
  selectParked,
  writeParked,
} from './parked-keys.ts'
import { adopt, type CopyTables, lockSettled, parseCheckpoints } from './tables/copies.ts'
import { mysqlCopies } from './tables/mysql-copies.ts'
import { readSignature } from './tables/signature.ts'
import {
  findOtherOwners,
  findRetiredTables,
  resolveCheckpointPath,
  type TableOwner,
} from './tables/table-owners.ts'
import { transactionalCopies } from './tables/transactional-copies.ts'
import { createTransactions } from './transactions.ts'

export interface ReadModelOptions<Tx> extends ModelDefinition, Callbacks<Tx> {
  readonly sources: readonly Source[]
  readonly into: Database<Tx>
  readonly ttlMs: number
  /** The `path` that it had before a rename, or `false` if it is known to be new. */
  readonly formerPath: string | false | undefined
}

/** Call `checkpoints` first, which opens it. */
export interface ReadModel extends Batches, Required<Omit<CopyTables, 'createLive'>> {
  readonly crashMarks: CrashMarks
  readonly signature: OwnSignature
  /** Changes while a process works on the next copy. */
  heartbeats(): Promise<number>
  /** The name of its checkpoint, which outlasts a rename. */
  storedName(): string
  checkpoints(): Promise<Checkpoints>
  dormantCursors(): Promise<Checkpoint['cursors']>
  isOwn(copy: Checkpoint): boolean
  /** @returns the retired tables. */
  adopt(live: Checkpoint): Promise<readonly string[]>
  unpause(live: Checkpoint): Promise<unknown>
  /** The newest generation that can have rows of an erased key, or 0. */
  unerasedGeneration(): Promise<number>
  retiredTables(): Promise<readonly string[]>
  parked(): Promise<readonly ParkedRow[]>
  park(stream: StreamName): Promise<void>
}

/** @param aborted rolls back the current transaction. */
export function createReadModel<Tx>(
  node: HoldfastNode,
  name: string,
  definition: ReadModelOptions<Tx>,
  aborted: AbortSignal,
): ReadModel {
  const { sources, into, ttlMs } = definition
  const { timers, random, clock } = node.runtime
  /** `open` sets the path of a renamed projection. */
  const model = { ...definition }
  const transactions = createTransactions(timers, into, ttlMs, aborted)
  const { run, query } = transactions
  const copies =
    into.dialect === 'mysql'
      ? mysqlCopies(model, transactions, into, random)
      : transactionalCopies(model, transactions)
  const readStored = async () => parseCheckpoints(model, await query(selectCheckpoints, model.path))

  const open = openOnce(async () => {
    const { dialect, migrate, schema } = into
    const ask = async ({ text }: { readonly text: string }) => ({ rows: await query(text) })
    const database =
      dialect === 'mysql' ? migratedDatabase(into) : { dialect, migrate, schema, run: ask }
    await ensureSchema(node, database, projectionSchema)
    const path = await run(() => resolveCheckpointPath(definition, model.formerPath || undefined))
    if (path !== undefined) model.path = path
    else {
      const owners = await run(() => findOtherOwners(model, model.formerPath !== false))
      await requireNoRename(node, model, owners)
    }
    await copies.createLive()
    const { live } = await readStored()
    // A checkpoint of release 0.5 has no cursors by aggregate, and gets them here.
    if (live.cursors.size > 0 || !isOwn(model, live)) return
    const { cursors } = await withAggregate(sources, live)
    await run(() => insertCursors(model, live.generation, cursors))
  })

  return {
    ...createBatches(node, name, model, transactions),
    beginRebuild: copies.beginRebuild,
    abandon: copies.abandon,
    swap: copies.swap,
    signature: createOwnSignature(node.runtime, model, transactions),
    heartbeats: async () => (await run(() => readSignature(model))).heartbeats,
    recover: async () => copies.recover?.(),
    crashMarks: {
      async read() {
        await open()
        const [row] = await query(selectCheckpoints, crashMarkName(model))
        return row && { crashes: Number(row.generation), suspect: textOf(row.id) }
      },
      write: (mark) => run(() => writeCrashMark(model, mark)),
    },
    storedName: () => nameOf(node, model.path),
    async checkpoints() {
      await open()
      const { live, next } = await readStored()
      return {
        live: await withAggregate(sources, live),
        next: next && (await withAggregate(sources, next)),
      }
    },
    dormantCursors: () => run(() => readDormantCursors(model)),
    isOwn: (copy) => isOwn(model, copy),
    adopt: (live) => run(() => adopt(model, live)),
    unpause: (live) => run(() => changePhase(model, live, 'paused', 'active')),
    unerasedGeneration: async () =>
      unerasedGeneration(model, await query(selectCheckpoints, erasureNoteName(model))),
    retiredTables: () => run(() => findRetiredTables(model)),
    parked: async () => parseParked(await query(selectParked, model.path)),
    park: (stream) => run(() => park(model, stream, clock.wallMs())),
  }
}

const nameOf = ({ namespace }: HoldfastNode, path: string): string =>
  path.slice(namespace.length + 1)

/** 0.5 did not record the aggregate of a copy. Among several, it is the first that has the command of the checkpoint. */
async function withAggregate(sources: readonly Source[], copy: Checkpoint): Promise<Checkpoint> {
  if (copy.cursors.size > 0) return copy
  const cursor = { position: copy.position, id: copy.id }
  for (const source of sources) {
    if (sources.length === 1 || cursor.position === 0 || (await source.includes(cursor)))
      return { ...copy, cursors: new Map([[source.name, cursor]]) }
  }
  return copy
}

function* park(model: ModelDefinition, stream: StreamName, nowMs: number): TransactionPart<void> {
  const { live } = yield* lockSettled(model)
  const rows = yield* readParked(model)
  const old = findParked(rows, 'live', stream)
  if (old === undefined) requireRoom(model, rows)
  const row = { ...(old ?? newParkedRow(live, stream, false, nowMs)), isAutomatic: false }
  yield* writeParked(model, live, rows, replaceRow(rows, old, row))
}

/**
 * Runs before the first start. If a stored projection that this process does not define has applied the same events to
 * the same tables, this one was probably renamed. Projections of this process may share a table, as long as none of
 * them is rebuilt.
 */
async function requireNoRename<Tx>(
  node: HoldfastNode,
  { path, sources }: ReadModelOptions<Tx>,
  owners: readonly TableOwner[],
): Promise<void> {
  for (const owner of owners) {
    const name = nameOf(node, owner.path)
    const isCandidate = owner.path.startsWith(`${node.namespace}/`)
    if (!isCandidate || node.findPart('projection', name) !== undefined) continue
    const checks = sources.flatMap((source) => owner.cursors.map((at) => source.includes(at)))
    if (!(await Promise.all(checks)).includes(true)) continue
    const tables = owner.shared.join(', ')
    const otherwise = tables ? 'give it its own tables' : 'set renamedFrom: false'
    throw new ConfigurationError(
      `the projection "${nameOf(node, path)}" would apply events again that "${name}" has applied${tables && ` to ${tables}`}. ` +
        `If you renamed it, set renamedFrom: '${name}'; otherwise ${otherwise}`,
    )
  }
}
