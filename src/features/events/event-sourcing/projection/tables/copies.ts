/**
 * The life of a copy of a read model: its creation, the swap that makes it live, and its removal. What depends on
 * transactional DDL is behind `CopyTables`.
 */
import { errorText } from '../../../../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  CorruptDataError,
  InvalidArgumentError,
  StoreBusyError,
} from '../../../../../core/errors/errors.ts'
import type { TransactionPart } from '../../../../../core/ports/transaction.ts'
import { splitSql } from '../../../../../core/runtime/text/sql-lexer.ts'
import {
  type Checkpoint,
  type Checkpoints,
  type Cursors,
  changePhase,
  deleteRow,
  dormant,
  findCheckpoint,
  insertCursors,
  isOwn,
  lockCopy,
  type ModelDefinition,
  origin,
  type Rows,
  readDormantCursors,
  sql,
  tableNames,
  withCursors,
  withoutRebuildSuffix,
} from '../checkpoint-table.ts'
import { findParked, findResumed, readParked, writeParked } from '../parked-keys.ts'
import { readSignature, writeSignature } from './signature.ts'
import { findRetiredTables, recordFormerTables, requireOwnTables } from './table-owners.ts'

export interface RebuildStart {
  readonly generation: number
  /** Where the history ends of the aggregates that the live copy does not read. */
  readonly dormant: Cursors
}

export interface RebuildRequest {
  /** Of the aggregates that the live copy does not read. */
  readonly heads: Cursors
  readonly signature: string
  /** A generation that must not be continued. */
  readonly discarded: number | undefined
}

export interface SwapResult {
  /** The objects that the new tables lack. */
  readonly dropped: readonly string[]
  /** The tables that remain although they have left `tables`. */
  readonly retired: readonly string[]
}

export interface CopyTables {
  /** Does nothing if the live copy exists. */
  createLive(): Promise<void>
  /** Begins a rebuild, or joins one of the same version and signature. */
  beginRebuild(request: RebuildRequest): Promise<RebuildStart>
  /** Drops the next copy. @returns `false` if it has moved since it was read. */
  abandon(next: Checkpoint): Promise<boolean>
  /** @returns `undefined` if a copy has moved since it was read. */
  swap(live: Checkpoint, next: Checkpoint): Promise<SwapResult | undefined>
  /** Completes or cancels a swap that was interrupted. */
  recover?(): Promise<void>
}

export function parseCheckpoints({ path }: ModelDefinition, rows: Rows): Checkpoints {
  const live = findCheckpoint(rows, 'live')
  if (live !== undefined) return { live, next: findCheckpoint(rows, 'next') }
  throw new CorruptDataError(`table holdfast_projection has lost the checkpoint of "${path}"`)
}

/** Locks the live copy for a change that a swap in progress must not overlook. */
export function* lockSettled(
  model: ModelDefinition,
  role: Checkpoint['role'] = 'live',
): TransactionPart<Checkpoints> {
  const found = parseCheckpoints(model, yield* lockCopy(model, role))
  if (found.live.phase !== 'swapping') return found
  throw new StoreBusyError(`the tables of the projection "${model.path}" are being swapped`)
}

/**
 * A new version may drop an object on purpose, and a rollback must not fail. Table changes report the loss of their own triggers.
 * @throws {ConfigurationError} a rebuild in the live version would drop one.
 */
export function requireKept(
  model: ModelDefinition,
  live: Checkpoint,
  dropped: readonly string[],
): void {
  const lost = dropped.filter((name) => !name.startsWith('trigger holdfast_'))
  if (lost.length === 0 || live.version !== model.version) return
  throw new ConfigurationError(
    `the projection "${model.path}" cannot be rebuilt: the new tables would lack ${lost.join(', ')}. Create these in tables, or drop them first`,
  )
}

/** The user's statements for each table of a copy. */
export function statementsByTable(
  model: ModelDefinition,
  copy: Pick<Checkpoint, 'role' | 'generation'>,
): ReadonlyMap<string, readonly string[]> {
  const names = tableNames(model, copy)
  const entries = Object.entries(model.tables).map(([name, statements]) => {
    try {
      return [name, [statements(names[name] ?? name, names)].flat()] as const
    } catch (cause) {
      const message = `tables.${name} of the projection "${model.path}" threw: ${errorText(cause)}`
      throw new InvalidArgumentError(message, { cause })
    }
  })
  return new Map(entries)
}

export const statementsOf = (
  model: ModelDefinition,
  copy: Pick<Checkpoint, 'role' | 'generation'>,
): readonly string[] => [...statementsByTable(model, copy).values()].flat()

/** Splits a script into its statements, unless it has a body with statements of its own. */
export function splitScript(model: ModelDefinition, text: string): readonly string[] {
  const parts = splitSql(text, model.dialect, ';').filter(({ code }) => code.trim() !== '')
  return parts.some(({ code }) => /\bBEGIN\b/i.test(code)) ? [text] : parts.map((part) => part.text)
}

/** @returns `isNew` if the caller must create the copy of this generation, in place of `leftover`. */
export function* planRebuild(
  model: ModelDefinition,
  { heads, signature, discarded }: RebuildRequest,
): TransactionPart<
  RebuildStart & { live: Checkpoint; leftover: Checkpoint | undefined; isNew: boolean }
> {
  const { live, next } = yield* lockSettled(model)
  yield* requireOwnTables(model, live)
  yield* insertCursors(model, dormant, heads)
  const start = { live, dormant: yield* readDormantCursors(model) }
  const stored = yield* readSignature(model)
  if (next !== undefined && isOwn(model, next) && next.generation !== discarded) {
    // Tables that 0.5 created have no signature.
    const isUnsigned = stored.generation !== next.generation || stored.signature === ''
    if (isUnsigned) yield* writeSignature(model, next.generation, signature)
    if (isUnsigned || stored.signature === signature)
      return { ...start, generation: next.generation, leftover: undefined, isNew: false }
  }
  if (next !== undefined) yield* forgetNext(model, next)
  const generation = Math.max(live.generation, next?.generation ?? 0, stored.generation) + 1
  yield* writeSignature(model, generation, signature)
  return { ...start, generation, leftover: next, isNew: true }
}

function* forgetNext({ path }: ModelDefinition, { generation }: Checkpoint): TransactionPart<void> {
  yield deleteRow(path, 'next')
  for (const table of ['source', 'parked']) {
    const text = `DELETE FROM holdfast_projection_${table} WHERE projection = ? AND generation = ?`
    yield sql(text, path, generation)
  }
}

const isSame = (one: Checkpoint | undefined, other: Checkpoint): boolean =>
  one?.generation === other.generation && one.position === other.position

/** @returns whether the caller must drop the tables of `next`. */
export function* planAbandonment(
  model: ModelDefinition,
  next: Checkpoint,
): TransactionPart<boolean> {
  yield* lockSettled(model)
  if (!isSame((yield* lockSettled(model, 'next')).next, next)) return false
  yield* forgetNext(model, next)
  const stored = yield* readSignature(model)
  yield* writeSignature(model, Math.max(next.generation, stored.generation), '')
  return true
}

/**
 * Locks both copies. If the live one has moved, it is paused: under steady load it would be a batch ahead at every attempt.
 * @returns the live checkpoint, if both are as the caller has read them.
 */
export function* lockForSwap(
  model: ModelDefinition,
  live: Checkpoint,
  next: Checkpoint,
): TransactionPart<Checkpoint | undefined> {
  yield* lockSettled(model)
  const now = yield* lockSettled(model, 'next')
  if (!isSame(now.next, next) || findResumed(yield* readParked(model)).length > 0) return undefined
  if (!isSame(now.live, live)) {
    yield* changePhase(model, now.live, 'active', 'paused')
    return undefined
  }
  // A rebuild can take days.
  yield* requireOwnTables(model, now.live)
  return now.live
}

/**
 * Makes `next` the live checkpoint. It needs only what is stored, so a process of any version can complete a swap. The live
 * row is changed in place, because others may be waiting for its lock.
 * @param keepsTables `next` has the tables of `live`, and so their gaps.
 */
export function* promote(
  model: ModelDefinition,
  live: Checkpoint,
  next: Checkpoint,
  keepsTables = false,
): TransactionPart<void> {
  const { path } = model
  const { generation } = next
  const rows = yield* readParked(model)
  const parked = rows
    .filter(({ role, aggregate }) => role === 'live' && next.cursors.has(aggregate))
    .map((row) => {
      const gap = keepsTables ? row : findParked(rows, 'next', row)
      const { oldest = 0, newest = 0 } = gap ?? {}
      return { ...row, generation, oldest, newest, unsent: gap ? row.unsent : 0 }
    })
  const sleeping = new Map([...(yield* readDormantCursors(model)), ...live.cursors])
  for (const aggregate of next.cursors.keys()) sleeping.delete(aggregate)
  const tables = next.tables.map(withoutRebuildSuffix)
  yield* recordFormerTables(
    model,
    live.tables.filter((name) => !tables.includes(name)),
  )
  yield deleteRow(path, 'next')
  yield sql('DELETE FROM holdfast_projection_source WHERE projection = ?', path)
  yield sql('DELETE FROM holdfast_projection_parked WHERE projection = ?', path)
  yield sql(
    `UPDATE holdfast_projection SET generation = ?, version = ?, tables = ?, position = ?, id = ?,
      paused = 0 WHERE projection = ? AND role = 'live'`,
    generation,
    next.version,
    tables.join(),
    next.position,
    next.id,
    path,
  )
  yield* insertCursors(model, generation, next.cursors)
  yield* insertCursors(model, dormant, sleeping)
  yield* writeParked(model, { role: 'live', generation }, [], parked)
}

/** A projection without `tables` has nothing to rebuild, so its version continues from the checkpoint. @returns the retired tables. */
export function* adopt(
  model: ModelDefinition,
  live: Checkpoint,
): TransactionPart<readonly string[]> {
  const now = yield* lockSettled(model)
  if (now.live.generation !== live.generation) return []
  // The caller knows which aggregate a checkpoint of 0.5 belongs to.
  const named = [...live.cursors.keys()].map((name) => [name, now.live] as const)
  const cursors: Cursors = now.live.cursors.size > 0 ? now.live.cursors : new Map(named)
  const known = new Map([...(yield* readDormantCursors(model)), ...cursors])
  const generation = Math.max(live.generation, now.next?.generation ?? 0) + 1
  const next = withCursors(
    { ...now.live, generation, version: model.version },
    new Map(model.aggregates.map((name) => [name, known.get(name) ?? origin])),
  )
  yield* promote(model, { ...now.live, cursors }, next, true)
  return yield* findRetiredTables(model, live.tables)
}
