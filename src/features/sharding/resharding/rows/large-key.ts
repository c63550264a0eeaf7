/**
 * Copies a key whose rows fill more than a page, chunk by chunk. Where the target has rows already, the two compare checksums, and
 * only differing rows are written. The chunks come from different snapshots, so a pass is exact only together with the writes that
 * were logged meanwhile.
 *
 * A *page* is the limit on the rows that the mover holds at once (`row-steps.ts`). A *chunk* is a range of the key's rows in one
 * table, in the order of a *cursor*, such as the primary key. A *pass* visits the tables with parents first, and handles each
 * chunk in one of three ways:
 *
 * - Append: the target has no rows in the range, so they are inserted in bulk. This is the usual case in the first copy.
 * - Compare: both sides compute a fingerprint of the range. If these are equal, no row is transferred.
 * - Repair: the fingerprints differ or the append has failed. The rows are compared by id, and those that differ are copied.
 *
 * For example, an attempt is interrupted after the ids 1 to 40,000 of 100,000. The next one compares chunks up to 40,000, finds
 * the following range empty in the target, and appends from there.
 *
 * A table without a cursor is compared and replaced as a whole (`passWhole`). The caller is `synchronizeLargeKey` in
 * `row-copy.ts`.
 */

import { outcomeOf } from '../../../../core/errors/errors.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import { type Field, tupleSql } from '../../database/literals.ts'
import type { Steps } from '../../database/shard.ts'
import { query, statements } from '../../database/shard.ts'
import { idSql } from '../../row-log/row-ids.ts'
import type { Side } from '../schema/schema.ts'
import { appendChunk, type ChunkRows, hasRows, readChunkRows } from './append.ts'
import { type ChangedRow, copyRows } from './changed-rows.ts'
import { chooseCursor, Walk, walkChunks } from './chunks.ts'
import {
  type CopyContext,
  changedByTargetError,
  isMissingParent,
  read,
  readBoth,
  repeatThrottled,
  selectKeys,
  write,
  writeSizeOf,
} from './copy.ts'
import { countOrphans, requireParentRows } from './references.ts'
import { deleteCopies, readRowIdColumns } from './row-delete.ts'
import { copyLoggedRows, selectLoggedRows } from './row-events.ts'
import { isReferenced, selectRows, TooManyRowsError } from './row-sets.ts'
import type { Selection } from './row-sql.ts'
import {
  addChecksums,
  type Checksum,
  checksum,
  checksumOfEach,
  chunkRowsMax,
  deletePage,
  insertTuples,
  isSameChecksum,
  measure,
  noRows,
  pageRowsMax,
  readTuples,
} from './row-steps.ts'
import { countRows, forgetTotals } from './row-totals.ts'

/**
 * `copy` makes the target equal to the source. `drop` copies nothing, and only deletes the rows that the source lacks or has
 * changed.
 */
type Mode = 'drop' | 'copy'

/** One pass over the rows that the key has in one table. */
interface Pass {
  readonly copy: CopyContext
  readonly key: string
  readonly mode: Mode
  readonly table: string
  readonly whole: Selection
}

/** A chunk of the source that the target is expected to lack. */
interface NewChunk {
  readonly selection: Selection
  readonly rows: ChunkRows
}

/** A chunk of the source that the target is expected to have. */
interface KnownChunk {
  readonly selection: Selection
  readonly fingerprint: string
  /** The rows that the fingerprint leaves out, because the log names them. */
  readonly logged: Selection | undefined
}

type Chunk = NewChunk | KnownChunk

/**
 * A text that is the same on both sides if their rows are. On SQLite the rows themselves cost less than their hashes.
 * @param except rows to leave out. SQLite does not support it.
 */
function* fingerprint(
  { shard: { dialect, name } }: Side,
  chunk: Selection,
  cursor: readonly Field[],
  except?: Selection,
): Steps<string> {
  if (dialect.name !== 'sqlite') {
    // Subtracting finds the few rows by their index, where a negated condition would be tested on all.
    const part = except ? [{ ...chunk, where: `${chunk.where} AND (${except.where})` }] : []
    const [all = noRows, left = noRows] = yield* checksumOfEach(dialect, [chunk, ...part])
    return `${all.count - left.count},${all.sum - left.sum}`
  }
  const columns = cursor.map(({ name }) => dialect.quote(name))
  const pages = yield* measure(dialect, [chunk], chunkRowsMax)
  // With the name of the database, it equals no fingerprint of the other one.
  if (pages > 2) return `too much to compare in ${name}`
  const [row] =
    yield* query(`SELECT length(CAST(joined AS BLOB)) AS bytes, joined FROM (SELECT group_concat(tuple, ';') AS joined
    FROM (SELECT ${tupleSql(dialect, chunk.fields)} AS tuple FROM ${chunk.table} WHERE ${chunk.where} ORDER BY ${columns} LIMIT -1))`)
  return `${row?.bytes}:${row?.joined}`
}

/** @throws {TooManyRowsError} foreign keys are enforced, and other rows may refer to these. */
async function deleteAtTarget({ copy, table, key }: Pass, selection: Selection): Promise<void> {
  const { target } = copy
  function* page(isEnforced: boolean): Steps<boolean> {
    if (!(yield* hasRows(selection))) return true
    if (isEnforced && isReferenced(copy, table))
      throw new TooManyRowsError(`rows of ${table} cannot be replaced`)
    yield forgetTotals(target.shard, [key])
    const id = yield* readRowIdColumns(target, table)
    const size = writeSizeOf(target.shard)
    const deleted = yield* deletePage(target.shard.dialect, selection, id, size)
    return deleted < size
  }
  await repeatThrottled(copy.throttle, () => write(target, page))
}

/** Copies the rows that differ, or in the mode `drop` deletes them from the target. @returns whether it has copied any. */
async function repairChunk(
  pass: Pass,
  cursor: readonly Field[],
  whole: Selection,
): Promise<boolean> {
  const { copy, mode, table, key } = pass
  const { source, target } = copy
  const { dialect } = source.shard
  function* readById(chunk: Selection): Steps<Map<string, string>> {
    const id = idSql(dialect, copy.idColumns.get(table) ?? [])
    const rows = yield* query(
      `SELECT ${id} AS id, ${tupleSql(dialect, chunk.fields)} AS tuple FROM ${chunk.table} WHERE ${chunk.where}`,
    )
    return new Map(rows.map((row) => [textOf(row.id ?? 'NULL'), textOf(row.tuple ?? '')]))
  }
  function* readSource(chunk: Selection) {
    return { chunk, expected: yield* readById(chunk) }
  }
  let hasDiffered = false
  // The chunk may have outgrown a page since its bounds were chosen.
  await walkChunks(source, whole, cursor, readSource, async ({ chunk, expected }) => {
    // The target may have far more rows in this range than this process should hold.
    const targetPages = await read(target, measure(dialect, [chunk]))
    // The target's rows in an oversized range are deleted unread, and copied afresh. A single row may be larger than a page.
    const isOversized = targetPages > 2 && expected.size !== 1
    if (isOversized) await deleteAtTarget(pass, chunk)
    const present = await read(target, readById(chunk))
    const changes: ChangedRow[] = []
    for (const [id, text] of present) {
      if (text !== expected.get(id))
        changes.push({ table, key, id, change: expected.has(id) ? 'updated' : 'removed' })
    }
    if (mode === 'drop') {
      for (const stale of selectRows(copy, changes)) await deleteAtTarget(pass, stale)
      return
    }
    for (const id of expected.keys())
      if (!present.has(id)) changes.push({ table, key, id, change: 'inserted' })
    hasDiffered ||= isOversized || changes.length > 0
    if (changes.length > 0) await copyRows(copy, changes)
  })
  return hasDiffered
}

/** @returns whether it has succeeded. Otherwise the chunk needs a repair. */
async function append(pass: Pass, chunk: Selection, rows: ChunkRows): Promise<boolean> {
  const { copy, key, table } = pass
  const { order } = copy.target.schema
  const insert = () => write(copy.target, () => appendChunk(copy, key, chunk, rows))
  try {
    const isAppended = await insert().catch(async (error: unknown) => {
      if (!isMissingParent(error)) throw error
      // The parent may have been inserted since the pass over its table.
      const tables = order.slice(0, order.indexOf(table))
      const hasCopiedEvents = await copyLoggedRows(copy, { key, tables })
      if (!hasCopiedEvents) throw error
      return insert()
    })
    if (isAppended) copy.onCopied(rows.sums.get(key)?.count ?? 0, key)
    return isAppended
  } catch (error) {
    if (outcomeOf(error) !== 'invalid') throw error
    return false
  }
}

/**
 * A pass over a table with a primary key. It reads each chunk from the source while the target works on the one before.
 *
 * `#isAppending` decides whether a chunk is read as rows or as a fingerprint. It is only a guess: an append checks again that its
 * range is empty, and a comparison that finds an empty range appends.
 *
 * Rows that were read ahead can become outdated. A repair applies logged writes from any part of the table, and removes them from
 * the log. If the older rows were appended afterwards, they could bring back a row that such a write has deleted, and the log
 * would no longer correct that. So after any transfer but a plain append or an equal fingerprint, the rows are read again.
 */
class CursorPass {
  readonly #pass: Pass
  readonly #cursor: readonly Field[]
  readonly #walk: Walk
  /** Whether the target lacked the last chunk, and so probably lacks the next. */
  #isAppending = false
  #hasDiffered = false

  constructor(pass: Pass, cursor: readonly Field[]) {
    this.#pass = pass
    this.#cursor = cursor
    this.#walk = new Walk(pass.copy.source.shard.dialect, pass.whole, cursor, chunkRowsMax)
  }

  /** @returns whether the table differed. */
  async run(): Promise<boolean> {
    const { copy, whole } = this.#pass
    this.#isAppending = await this.#canAppend(whole)
    let chunk = await this.#readNext()
    while (chunk !== undefined) {
      const [next, isReadAheadValid] = await both(this.#readNext(), this.#transfer(chunk))
      await copy.throttle('rows' in chunk || !isReadAheadValid)
      const isOutdated = next !== undefined && 'rows' in next && !isReadAheadValid
      chunk = isOutdated ? await read(copy.source, this.#readChunk(next.selection)) : next
    }
    return this.#hasDiffered
  }

  async #canAppend(selection: Selection): Promise<boolean> {
    const { copy, mode } = this.#pass
    return mode === 'copy' && !(await read(copy.target, hasRows(selection)))
  }

  async #readNext(): Promise<Chunk | undefined> {
    if (this.#walk.isDone) return undefined
    return read(this.#pass.copy.source, this.#advance())
  }

  *#advance(): Steps<Chunk> {
    const walk = this.#walk
    walk.rows = Math.min(walk.rows, writeSizeOf(this.#pass.copy.target.shard))
    const selection = yield* walk.next()
    return yield* this.#readChunk(selection)
  }

  *#readChunk(selection: Selection): Steps<Chunk> {
    const { copy, mode, key, table } = this.#pass
    if (this.#isAppending) return { selection, rows: yield* readChunkRows(copy, selection) }
    // Rows that the log names are left out, because the catch-up copies them anyway. Every chunk of a busy key would differ in
    // them.
    const skipsLogged = mode === 'copy' && copy.source.shard.dialect.name !== 'sqlite'
    const logged = skipsLogged ? yield* selectLoggedRows(copy, key, table) : undefined
    const text = yield* fingerprint(copy.source, selection, this.#cursor, logged)
    return { selection, logged, fingerprint: text }
  }

  /** @returns whether the rows of a chunk that was read ahead are still valid, which they may not be after a repair. */
  #transfer(chunk: Chunk): Promise<boolean> {
    return 'rows' in chunk ? this.#append(chunk) : this.#compare(chunk)
  }

  async #append({ selection, rows }: NewChunk): Promise<boolean> {
    const isAppended = await append(this.#pass, selection, rows)
    if (isAppended) {
      if (rows.sums.size > 0) this.#hasDiffered = true
      return true
    }
    this.#isAppending = false
    await this.#repair(selection)
    return false
  }

  async #compare({ selection, logged, fingerprint: expected }: KnownChunk): Promise<boolean> {
    const { source, target } = this.#pass.copy
    const actual = await read(target, fingerprint(target, selection, this.#cursor, logged))
    if (actual === expected) return true
    this.#isAppending = await this.#canAppend(selection)
    if (this.#isAppending) await this.#transfer(await read(source, this.#readChunk(selection)))
    else await this.#repair(selection)
    return false
  }

  async #repair(selection: Selection): Promise<void> {
    const { copy, mode, key, table } = this.#pass
    const { order } = copy.target.schema
    // Most differences are writes that the log names.
    const tables = order.slice(0, order.indexOf(table) + 1)
    const hasCopiedEvents = mode === 'copy' && (await copyLoggedRows(copy, { key, tables }))
    if (hasCopiedEvents) {
      const [expected, actual] = await readBoth(copy, (side) =>
        fingerprint(side, selection, this.#cursor),
      )
      if (actual === expected) return
    }
    const hasRepaired = await repairChunk(this.#pass, this.#cursor, selection)
    if (hasRepaired) this.#hasDiffered = true
  }
}

/** Fails only after both have ended, so that no write continues behind the handling of the error. */
async function both<One, Other>(one: Promise<One>, other: Promise<Other>): Promise<[One, Other]> {
  await Promise.allSettled([one, other])
  return [await one, await other]
}

async function checksumOfAll({ copy, whole }: Pass, side: Side): Promise<Checksum> {
  const { dialect } = side.shard
  if (dialect.name !== 'sqlite') return read(side, checksum(dialect, whole))
  let total = noRows
  await walkChunks(
    side,
    whole,
    undefined,
    (chunk) => checksum(dialect, chunk),
    (sum) => {
      total = addChecksums(total, sum)
      return copy.throttle(false)
    },
  )
  return total
}

/** Without a common order there are no common chunks, so any difference makes it copy the whole table of the key. */
async function passWhole(pass: Pass): Promise<boolean> {
  const { copy, mode, whole, table, key } = pass
  const { source, target } = copy
  const { dialect } = source.shard
  const isEqual = async () =>
    isSameChecksum(
      ...(await Promise.all([checksumOfAll(pass, source), checksumOfAll(pass, target)])),
    )
  if (await isEqual()) return false
  const pages = await readBoth(copy, () => measure(dialect, [whole]))
  const hasNoId = copy.idColumns.get(table)?.length === 0
  if (mode === 'copy' && hasNoId && Math.max(...pages) <= 1) {
    // The empty id stands for all rows of the key, which one transaction then replaces.
    await copyRows(copy, [{ table, key, id: '', change: 'updated' }])
    return true
  }
  await deleteAtTarget(pass, whole)
  if (mode === 'drop') return true
  await target.shard.write(statements(forgetTotals(target.shard, [key])))
  await walkChunks(
    source,
    whole,
    undefined,
    (chunk) => readTuples(dialect, chunk),
    async (tuples) => {
      await write(target, () => insertTuples(dialect, whole, tuples))
      copy.onCopied(tuples.length, key)
      await copy.throttle(true)
    },
  )
  if (!(await isEqual())) throw changedByTargetError(copy, pass.table)
  const orphans = await read(source, countOrphans(source, copy, [whole]))
  await read(target, requireParentRows(target, copy, [whole], orphans))
  return true
}

/** Compares all tables with up to a page of the key's rows at once, and leaves out the equal ones. */
async function tablesToVisit(copy: CopyContext, key: string): Promise<readonly string[]> {
  const { source, target } = copy
  const { dialect } = source.shard
  const { order } = target.schema
  if (dialect.name === 'sqlite' || order.length === 1) return order
  const counts = await readBoth(copy, (side) => countRows(side, copy, [key], pageRowsMax + 1))
  const large = counts.flat().filter(({ count }) => count > pageRowsMax)
  const small = order.filter((table) => !large.some((one) => one.table === table))
  const selections = small.map((table) => selectKeys(source, copy, table, [key]))
  const [atSource, atTarget] = await readBoth(copy, () => checksumOfEach(dialect, selections))
  const equal = small.filter((_, at) => isSameChecksum(atSource[at], atTarget[at]))
  return order.filter((table) => !equal.includes(table))
}

/** @returns a table that differed. */
async function passOverKey(
  copy: CopyContext,
  key: string,
  mode: Mode,
): Promise<string | undefined> {
  let differing: string | undefined
  for (const table of await tablesToVisit(copy, key)) {
    const pass = { copy, key, mode, table, whole: selectKeys(copy.source, copy, table, [key]) }
    const cursor = await read(copy.source, chooseCursor(copy.source, copy, table, pass.whole))
    const hasDiffered = cursor ? await new CursorPass(pass, cursor).run() : await passWhole(pass)
    if (hasDiffered) differing = table
  }
  return differing
}

/** @returns a table that differed. @throws an `invalid` error, which may be due to a write during the pass. */
export async function copyLargeKey(copy: CopyContext, key: string): Promise<string | undefined> {
  try {
    return await copyUntilEqual(copy, key)
  } catch (error) {
    if (outcomeOf(error) !== 'invalid') throw error
  }
  // An outdated row in a later chunk can hold a unique value that an earlier row has now.
  try {
    // If enforced foreign keys forbid deleting single rows, all copies of the key are deleted, and the copy begins afresh.
    await passOverKey(copy, key, 'drop')
  } catch (error) {
    if (!(error instanceof TooManyRowsError)) throw error
    await deleteCopies(copy, [key])
  }
  return copyUntilEqual(copy, key)
}

/** @returns a table that differed in the first pass. */
async function copyUntilEqual(copy: CopyContext, key: string): Promise<string | undefined> {
  const first = await passOverKey(copy, key, 'copy')
  if (!copy.target.schema.firesTriggers) return first
  // A trigger may have changed a table that was copied before.
  let differing = first
  for (let round = 0; differing !== undefined; round++) {
    if (round > copy.tables.size) throw changedByTargetError(copy, differing)
    await copy.throttle(true)
    differing = await passOverKey(copy, key, 'copy')
  }
  return first
}
