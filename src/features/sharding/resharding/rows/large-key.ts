/**
 * Copies a key whose rows fill more than a page, chunk by chunk. Where the target has rows already, the two compare checksums, and
 * only differing rows are written. The chunks come from different snapshots, so a pass is exact only together with the writes that
 * were logged meanwhile.
 */

import { outcomeOf } from '../../../../core/errors/errors.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import type { Steps } from '../../database/shard.ts'
import { idSql } from '../../row-log/row-ids.ts'
import { query } from '../schema/engine.ts'
import type { Side } from '../schema/schema.ts'
import { appendChunk, type ChunkRows, hasRows, readChunkRows } from './append.ts'
import { type ChangedRow, copyRows } from './changed-rows.ts'
import { chooseCursor, walkChunks } from './chunks.ts'
import {
  type CopyContext,
  changedByTargetError,
  isMissingParent,
  read,
  selectKeys,
  write,
} from './copy.ts'
import { countOrphans, requireParentRows } from './references.ts'
import { deleteKeys, readRowIdColumns } from './row-delete.ts'
import { copyLoggedRows, selectLoggedRows } from './row-events.ts'
import { isReferenced, selectRows, TooManyRowsError } from './row-sets.ts'
import { type Field, type Selection, tupleSql } from './row-sql.ts'
import {
  type Checksum,
  checksum,
  checksumOfEach,
  chunkRowsMax,
  deletePage,
  insertTuples,
  isSameChecksum,
  measure,
  nextChunk,
  noRows,
  pageRowsMax,
  readTuples,
  startWalk,
} from './row-steps.ts'
import { countRows, forgetTotals, saveTotals } from './row-totals.ts'
import { writeSizeOf } from './write-size.ts'

/** `drop` only deletes the rows that the source does not have. */
type Mode = 'drop' | 'copy'

interface Pass {
  readonly copy: CopyContext
  readonly key: string
  readonly mode: Mode
  readonly table: string
  readonly whole: Selection
}

/** A chunk of the source, with its rows if the target is expected to have none of them. */
interface Chunk {
  readonly selection: Selection
  readonly rows?: ChunkRows
  readonly fingerprint?: string
  /** The rows that the fingerprint leaves out, because the log names them. */
  readonly logged?: Selection | undefined
}

/** A text that is the same on both sides if their rows are. On SQLite the rows themselves cost less than their hashes. */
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
  if ((yield* measure(dialect, [chunk], chunkRowsMax)) > 2) return `too much to compare in ${name}`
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
    return (yield* deletePage(target.shard.dialect, selection, id, size)) < size
  }
  while (!(await write(target, page))) await copy.throttle(true)
}

/** Copies the rows that differ. @returns whether there were any. */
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
    const isOversized = (await read(target, measure(dialect, [chunk]))) > 2 && expected.size !== 1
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
      const tables = order.slice(0, order.indexOf(table))
      if (isMissingParent(error) && (await copyLoggedRows(copy, { key, tables }))) return insert()
      throw error
    })
    if (isAppended) copy.onCopied(rows.sums.get(key)?.count ?? 0, key)
    return isAppended
  } catch (error) {
    if (outcomeOf(error) !== 'invalid') throw error
    return false
  }
}

/** Reads each chunk from the source while the target works on the one before. @returns whether the table differed. */
async function passByCursor(pass: Pass, cursor: readonly Field[]): Promise<boolean> {
  const { copy, mode, key, table, whole } = pass
  const { source, target } = copy
  const { order } = target.schema
  const walk = startWalk(whole, cursor, chunkRowsMax)
  const isEmpty = async (selection: Selection): Promise<boolean> =>
    mode === 'copy' && !(await read(target, hasRows(selection)))
  let isAppending = await isEmpty(whole)
  let hasDiffered = false

  function* readChunk(selection: Selection): Steps<Chunk> {
    if (isAppending) return { selection, rows: yield* readChunkRows(copy, selection) }
    // Every chunk of a busy key would differ in these rows.
    const skipsLogged = mode === 'copy' && source.shard.dialect.name !== 'sqlite'
    const logged = skipsLogged ? yield* selectLoggedRows(copy, key, table) : undefined
    return { selection, logged, fingerprint: yield* fingerprint(source, selection, cursor, logged) }
  }
  function* readNext(): Steps<Chunk> {
    walk.rows = Math.min(walk.rows, writeSizeOf(target.shard))
    return yield* readChunk(yield* nextChunk(source.shard.dialect, walk))
  }
  /** @returns `false` if the target has got newer rows, which a chunk that was read ahead could overwrite. */
  async function transfer(chunk: Chunk): Promise<boolean> {
    const { selection, rows, logged, fingerprint: expected } = chunk
    const atTarget = (except?: Selection) =>
      read(target, fingerprint(target, selection, cursor, except))
    if (rows && (await append(pass, selection, rows))) {
      hasDiffered ||= rows.sums.size > 0
      return true
    }
    if (!rows && expected === (await atTarget(logged))) return true
    isAppending = !rows && (await isEmpty(selection))
    if (isAppending) {
      await transfer(await read(source, readChunk(selection)))
      return false
    }
    // Most differences are writes that the log names.
    const tables = order.slice(0, order.indexOf(table) + 1)
    if (mode === 'copy' && (await copyLoggedRows(copy, { key, tables }))) {
      const again = [read(source, fingerprint(source, selection, cursor)), atTarget()]
      if (new Set(await Promise.all(again)).size === 1) return false
    }
    if (await repairChunk(pass, cursor, selection)) hasDiffered = true
    return false
  }

  let chunk: Chunk | undefined = await read(source, readNext())
  while (chunk !== undefined) {
    const [next, isCurrent]: [Chunk | undefined, boolean] = await both(
      walk.isDone ? undefined : read(source, readNext()),
      transfer(chunk),
    )
    await copy.throttle(chunk.rows !== undefined || !isCurrent)
    chunk = next?.rows && !isCurrent ? await read(source, readChunk(next.selection)) : next
  }
  return hasDiffered
}

/** Fails only after both have ended, so that no write continues behind the handling of the error. */
async function both<One, Other>(
  one: Promise<One> | undefined,
  other: Promise<Other>,
): Promise<[One | undefined, Other]> {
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
    ({ count, sum }) => {
      total = { count: total.count + count, sum: total.sum + sum }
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
  const sizes = await Promise.all(
    [source, target].map((side) => read(side, measure(dialect, [whole]))),
  )
  if (mode === 'copy' && Math.max(...sizes) <= 1 && copy.idColumns.get(table)?.length === 0) {
    await copyRows(copy, [{ table, key, id: '', change: 'updated' }])
    return true
  }
  await deleteAtTarget(pass, whole)
  if (mode === 'drop') return true
  await target.shard.write(saveTotals(target.shard, [key], new Map()))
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
  await read(
    target,
    requireParentRows(
      target,
      copy,
      [whole],
      await read(source, countOrphans(source, copy, [whole])),
    ),
  )
  return true
}

/** Compares all tables with up to a page of the key's rows at once, and leaves out the equal ones. */
async function tablesToVisit(copy: CopyContext, key: string): Promise<readonly string[]> {
  const { source, target } = copy
  const { dialect } = source.shard
  const { order } = target.schema
  if (dialect.name === 'sqlite' || order.length === 1) return order
  const sides = [source, target]
  const counts = await Promise.all(
    sides.map((side) => read(side, countRows(side, copy, [key], pageRowsMax + 1))),
  )
  const large = counts.flat().flatMap(({ table, count }) => (count > pageRowsMax ? table : []))
  const small = order.filter((table) => !large.includes(table))
  const selections = small.map((table) => selectKeys(source, copy, table, [key]))
  const [atSource, atTarget] = await Promise.all(
    sides.map((side) => read(side, checksumOfEach(dialect, selections))),
  )
  const equal = small.filter((_, at) => isSameChecksum(atSource?.[at], atTarget?.[at]))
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
    if (await (cursor ? passByCursor(pass, cursor) : passWhole(pass))) differing = table
  }
  return differing
}

/** @returns a table that differed. @throws an `invalid` error, which may be due to a write during the pass. */
export async function copyLargeKey(copy: CopyContext, key: string): Promise<string | undefined> {
  const { target } = copy
  async function copyUntilEqual(): Promise<string | undefined> {
    const first = await passOverKey(copy, key, 'copy')
    // A trigger may have changed a table that was copied before.
    for (
      let [round, table] = [0, first];
      table !== undefined && target.schema.firesTriggers;
      round++
    ) {
      if (round > copy.tables.size) throw changedByTargetError(copy, table)
      await copy.throttle(true)
      table = await passOverKey(copy, key, 'copy')
    }
    return first
  }
  try {
    return await copyUntilEqual()
  } catch (error) {
    if (outcomeOf(error) !== 'invalid') throw error
    // An outdated row in a later chunk can hold a unique value that an earlier row has now.
    await passOverKey(copy, key, 'drop').catch(async (cause: unknown) => {
      if (!(cause instanceof TooManyRowsError)) throw cause
      while (!(await write(target, (isEnforced) => deleteKeys(target, copy, [key], isEnforced))))
        await copy.throttle(true)
    })
  }
  return copyUntilEqual()
}
