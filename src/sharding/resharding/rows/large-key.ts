/**
 * Copies a key whose rows fill more than a page. Source and target compare checksums chunk by chunk, and only differing rows
 * are written. The chunks come from different snapshots, so a pass is exact only if the key was not written meanwhile. Such a
 * write logs the key again, and no writes happen during the final pass in the pause.
 */

import { CorruptDataError, outcomeOf } from '../../../errors.ts'
import type { Dialect } from '../../database/dialects.ts'
import type { Steps } from '../../database/shard.ts'
import { query } from '../schema/engine.ts'
import type { Side } from '../schema/schema.ts'
import { type CopyContext, changedByTargetError, read, selectKeys, write } from './copy.ts'
import { countOrphans, requireParentRows } from './references.ts'
import { countRows } from './row-counts.ts'
import { deleteKeys, deleteSql, readRowIdColumns, rowid } from './row-delete.ts'
import {
  escapeForCondition,
  type Field,
  joinBalanced,
  type Selection,
  tupleSql,
} from './row-sql.ts'
import {
  type Checksum,
  checksum,
  checksumOfEach,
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

/** `compare` writes nothing. `drop` only deletes the rows that the source does not have. */
type Mode = 'compare' | 'drop' | 'copy'

interface Pass {
  readonly copy: CopyContext
  readonly key: string
  readonly mode: Mode
  readonly table: string
  readonly whole: Selection
}

/** Foreign keys are enforced, and other rows refer to one that must be replaced. */
class MustRestart extends CorruptDataError {}

const idsMax = 200

/** The columns by which both databases sort the rows of a key alike. */
function* chooseCursor({ copy, table, whole }: Pass): Steps<readonly Field[] | undefined> {
  const { shard, schema } = copy.source
  const primary = schema.primaryKeys.get(table) ?? []
  const rest = primary.filter((name) => !copy.tables.get(table)?.includes(name))
  const names = rest.length > 0 ? rest : primary
  const fields = names.flatMap(
    (name) => schema.catalog.get(table)?.find((column) => column.name === name) ?? [],
  )
  // MySQL compares an ENUM in another order than it sorts it.
  if (fields.length === 0 || fields.some(({ type }) => /^(enum|set)\(/.test(type))) return undefined
  if (shard.dialect.name !== 'sqlite') return fields
  const isNull = names.map((name) => `${shard.dialect.quote(name)} IS NULL`).join(' OR ')
  const nulls = yield* query(
    `SELECT 1 FROM ${whole.table} WHERE ${whole.where} AND (${isNull}) LIMIT 1`,
  )
  return nulls.length > 0 ? undefined : fields
}

/** Returns whether the chunk exceeds a page and has more than one row. */
function* isOversized(dialect: Dialect, chunk: Selection): Steps<boolean> {
  if ((yield* measure(dialect, [chunk])) <= 1) return false
  return (yield* query(`SELECT 1 FROM ${chunk.table} WHERE ${chunk.where} LIMIT 2`)).length > 1
}

/** A text that is the same on both sides if their rows are. On SQLite the rows themselves cost less than their hashes. */
function* fingerprint(
  { shard: { dialect } }: Side,
  chunk: Selection,
  cursor: readonly Field[],
  isMeasured: boolean,
): Steps<string> {
  if (dialect.name !== 'sqlite') return Object.values(yield* checksum(dialect, chunk)).join()
  if (!isMeasured && (yield* isOversized(dialect, chunk))) return 'more than a page'
  const columns = cursor.map(({ name }) => dialect.quote(name))
  const [row] =
    yield* query(`SELECT length(CAST(joined AS BLOB)) AS bytes, joined FROM (SELECT group_concat(tuple, ';') AS joined
    FROM (SELECT ${tupleSql(dialect, chunk.fields)} AS tuple FROM ${chunk.table} WHERE ${chunk.where} ORDER BY ${columns} LIMIT -1))`)
  return `${row?.bytes}:${row?.joined}`
}

const isReferenced = ({ copy, whole }: Pass): boolean =>
  copy.target.schema.foreignKeys.some(({ parent }) => parent === whole.table)

async function deleteAtTarget(pass: Pass, selection: Selection): Promise<void> {
  const { copy, table } = pass
  const { target } = copy
  function* page(isEnforced: boolean): Steps<boolean> {
    if ((yield* measure(target.shard.dialect, [selection])) === 0) return true
    if (isEnforced && isReferenced(pass))
      throw new MustRestart(`rows of ${pass.table} cannot be replaced`)
    const id = yield* readRowIdColumns(target, table)
    return (yield* deletePage(target.shard.dialect, selection, id)) < pageRowsMax
  }
  while (!(await write(target, page))) await copy.throttle(true)
}

/** @returns `false` if the chunk has outgrown a page since its bounds were chosen. */
async function repairChunk(
  pass: Pass,
  cursor: readonly Field[],
  chunk: Selection,
): Promise<boolean> {
  const { copy, mode } = pass
  const { source, target } = copy
  const { dialect } = source.shard
  function* readChunk() {
    if (yield* isOversized(dialect, chunk)) return undefined
    const tuples = yield* readTuples(dialect, chunk)
    return {
      tuples,
      sum: yield* checksum(dialect, chunk),
      orphans: yield* countOrphans(source, copy, [chunk]),
    }
  }
  const expected = await read(source, readChunk())
  if (expected === undefined) return false
  if ((await read(target, measure(dialect, [chunk]))) > 2) await deleteAtTarget(pass, chunk)
  await write(target, function* (isEnforced) {
    const texts = new Set(expected.tuples.map(({ text }) => text))
    let kept = yield* readTuples(dialect, chunk, cursor)
    const stale = kept.filter(({ text }) => !texts.has(text))
    if (stale.length > 0 && isEnforced && isReferenced(pass))
      throw new MustRestart(`rows of ${pass.table} cannot be replaced`)
    if (stale.length > idsMax) {
      yield* query(deleteSql(chunk))
      kept = []
    } else if (stale.length > 0) {
      const columns = cursor.map(({ name }) => dialect.quote(name))
      const ids = stale.map(({ id }) => `(${columns}) = (${escapeForCondition(dialect, id)})`)
      yield* query(`${deleteSql(chunk)} AND ${joinBalanced(ids, 'OR')}`)
    }
    if (mode === 'drop') return
    for (const { text } of kept) texts.delete(text)
    yield* insertTuples(
      dialect,
      chunk,
      expected.tuples.filter(({ text }) => texts.has(text)),
    )
    if (!isSameChecksum(yield* checksum(dialect, chunk), expected.sum))
      throw changedByTargetError(copy, pass.table)
    yield* requireParentRows(target, copy, [chunk], expected.orphans)
  })
  copy.onCopied(expected.tuples.length, pass.key)
  return true
}

/** @returns whether the table differed. */
async function passByCursor(pass: Pass, cursor: readonly Field[]): Promise<boolean> {
  const { copy, mode } = pass
  const { source, target } = copy
  const { dialect } = source.shard
  const walk = startWalk(pass.whole, cursor)
  let hasDiffered = false
  while (!walk.isDone) {
    const { after } = walk
    const chunk = await read(source, nextChunk(dialect, walk))
    const [atSource, atTarget] = await Promise.all(
      [source, target].map((side) => read(side, fingerprint(side, chunk, cursor, side === source))),
    )
    const differs = atSource !== atTarget
    hasDiffered ||= differs
    if (differs && mode === 'compare') return true
    if (differs && !(await repairChunk(pass, cursor, chunk)))
      Object.assign(walk, { after, isDone: false })
    await copy.throttle(differs)
  }
  return hasDiffered
}

/** Visits a table without a usable primary key in its physical order, which only this database knows. */
async function walkPhysically<Result>(
  { copy, whole }: Pass,
  side: Side,
  steps: (chunk: Selection) => Steps<Result>,
  visit: (result: Result) => unknown,
): Promise<void> {
  const { dialect } = side.shard
  const walk = startWalk(whole, dialect.name === 'sqlite' ? rowid : [{ name: 'ctid', type: 'tid' }])
  let offset = 0
  function* nextByOffset(): Steps<Selection> {
    for (; ; walk.rows = Math.ceil(walk.rows / 4)) {
      const columns = side.schema.catalog
        .get(whole.table.slice(1, -1))
        ?.map(({ name }) => dialect.quote(name))
      const table = `(SELECT ${columns} FROM ${whole.table} WHERE ${whole.where} LIMIT ${walk.rows} OFFSET ${offset}) AS chunk`
      const filled = yield* measure(dialect, [{ ...whole, table }])
      if (filled > 1 && walk.rows > 1) continue
      offset += walk.rows
      walk.isDone = filled === 0
      if (filled < 0.5) walk.rows = Math.min(pageRowsMax, 2 * walk.rows)
      return { ...whole, table }
    }
  }
  function* next(): Steps<Result> {
    return yield* steps(yield* dialect.name === 'mysql' ? nextByOffset() : nextChunk(dialect, walk))
  }
  while (!walk.isDone) {
    await visit(await read(side, next()))
    await copy.throttle(false)
  }
}

async function checksumOfAll(pass: Pass, side: Side): Promise<Checksum> {
  const { dialect } = side.shard
  if (dialect.name !== 'sqlite') return read(side, checksum(dialect, pass.whole))
  let total = noRows
  await walkPhysically(
    pass,
    side,
    (chunk) => checksum(dialect, chunk),
    ({ count, sum }) => {
      total = { count: total.count + count, sum: total.sum + sum }
    },
  )
  return total
}

/** Without a common order there are no common chunks, so any difference makes it copy the whole table of the key. */
async function passWhole(pass: Pass): Promise<boolean> {
  const { copy, mode, whole } = pass
  const { source, target } = copy
  const { dialect } = source.shard
  const isEqual = async () =>
    isSameChecksum(
      ...(await Promise.all([checksumOfAll(pass, source), checksumOfAll(pass, target)])),
    )
  if (await isEqual()) return false
  if (mode !== 'compare') await deleteAtTarget(pass, whole)
  if (mode !== 'copy') return true
  await walkPhysically(
    pass,
    source,
    (chunk) => readTuples(dialect, chunk),
    async (tuples) => {
      await write(target, () => insertTuples(dialect, whole, tuples))
      copy.onCopied(tuples.length, pass.key)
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
  const counts = await Promise.all(sides.map((side) => read(side, countRows(side, copy, [key]))))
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
export async function passOverKey(
  copy: CopyContext,
  key: string,
  mode: Mode,
): Promise<string | undefined> {
  let differing: string | undefined
  for (const table of await tablesToVisit(copy, key)) {
    const pass = { copy, key, mode, table, whole: selectKeys(copy.source, copy, table, [key]) }
    const cursor = await read(copy.source, chooseCursor(pass))
    if (await (cursor ? passByCursor(pass, cursor) : passWhole(pass))) differing = table
    if (differing !== undefined && mode === 'compare') break
  }
  return differing
}

/** @throws an `invalid` error, which may be due to a write during the pass. */
export async function copyLargeKey(copy: CopyContext, key: string): Promise<void> {
  const { target } = copy
  async function copyUntilEqual(): Promise<void> {
    for (let round = 0; ; round++) {
      const table = await passOverKey(copy, key, 'copy')
      // A trigger may have changed a table that was copied before.
      if (table === undefined || !target.schema.firesTriggers) return
      if (round > copy.tables.size) throw changedByTargetError(copy, table)
      if (round > 0) await copy.throttle(true)
    }
  }
  try {
    return await copyUntilEqual()
  } catch (error) {
    if (!(error instanceof MustRestart) && outcomeOf(error) !== 'invalid') throw error
    // An outdated row in a later chunk can hold a unique value that an earlier row has now.
    await passOverKey(copy, key, 'drop').catch(async (cause: unknown) => {
      if (!(cause instanceof MustRestart)) throw cause
      while (!(await write(target, (isEnforced) => deleteKeys(target, copy, [key], isEnforced))))
        await copy.throttle(true)
    })
  }
  await copyUntilEqual()
}
