/**
 * The life of a copy of a read model: its creation, the swap that makes it live, and its removal. What depends on
 * transactional DDL is behind `CopyTables`.
 *
 * A *copy* is one set of the read model's tables with its checkpoint (`checkpoint-table.ts`). Users read the `live` copy. A
 * rebuild has these steps, of which this file changes only Holdfast's own rows:
 * 1. `planRebuild` joins the `next` copy or assigns a new generation. The caller creates tables such as `totals_rebuild2`.
 * 2. `rebuild.ts` replays into them what the live copy has applied.
 * 3. `lockForSwap` checks that neither copy has moved since the caller found them level.
 * 4. The caller renames the tables, and `promote` makes the checkpoint of `next` the live one.
 *
 * The *signature* is a digest of the statements that create the tables (`signature.ts`). A process continues only a copy with
 * its own signature. A *gap* is a range of revisions that a copy lacks for a parked key (`parked-keys.ts`).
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
  /**
   * The latest command of each aggregate that the live copy does not read. It becomes the dormant cursor, unless there is one.
   */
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

/**
 * Locks a copy, by default the live one, for a change that a swap in progress must not overlook.
 * @throws {StoreBusyError} a swap is in progress.
 */
export function* lockSettled(
  model: ModelDefinition,
  role: Checkpoint['role'] = 'live',
): TransactionPart<Checkpoints> {
  const found = parseCheckpoints(model, yield* lockCopy(model, role))
  if (found.live.phase !== 'swapping') return found
  throw new StoreBusyError(`the tables of the projection "${model.path}" are being swapped`)
}

/**
 * Refuses to lose an index, trigger or constraint in a rebuild of the same version. Another version may drop one on purpose,
 * and a rollback to an older version must not fail. The triggers of `tableChanges` are exempt, because it reports their loss
 * itself.
 * @param dropped the objects that the new tables lack.
 * @throws {ConfigurationError}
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
  // The signature remembers the generation of an abandoned copy. A stale process could write to a copy that reused it.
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
 * @returns the live checkpoint, if both are as the caller has read them, and the next copy lacks no key that was resumed.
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
  // `planRebuild` has checked this too, but a rebuild can take days, in which another projection may have taken a table.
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
  // Keys stay parked, but their gaps are now those of the new tables. `unsent` still comes from the old live row, because only
  // a live copy sends jobs and messages.
  const parked = rows
    .filter(({ role, aggregate }) => role === 'live' && next.cursors.has(aggregate))
    .map((row) => {
      const gap = keepsTables ? row : findParked(rows, 'next', row)
      const { oldest = 0, newest = 0 } = gap ?? {}
      return { ...row, generation, oldest, newest, unsent: gap ? row.unsent : 0 }
    })
  // The aggregates that the new version does not read become dormant, so that a later version knows how far they were applied.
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
  // A checkpoint of 0.5 does not name its aggregate, so the name is taken from the checkpoint that the caller has passed.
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
