/**
 * Each physical table applies DDL to its own rows. So a new counter would give several rows one number, and a new unique index would
 * accept equal values in different tables. Both are checked beforehand, because MySQL cannot roll DDL back.
 */
import { textOf } from '../../../primitives/join/runner.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { isName, TokenCursor, type TokenizedStatement } from '../../sql/syntax/tokens.ts'
import { findColumns } from '../catalog.ts'
import type { Shard } from '../shard.ts'
import { ask, engineOf } from './connections.ts'
import { columnId, readRedefinedColumns } from './ddl/columns.ts'
import { type PhysicalDdl, skipIfExists } from './ddl/context.ts'
import type { Draft } from './draft.ts'
import { logicalName } from './names.ts'
import { readDdlContext } from './schema.ts'

interface PhysicalTable {
  readonly shard: Shard
  readonly table: string
}

interface NewIndex {
  /** The SQL of each column or expression, and the name of a plain column. */
  readonly parts: readonly {
    readonly text: string
    readonly column: string | undefined
    /** False for WITHOUT OVERLAPS, and for any operator but `=` in an exclusion constraint. */
    readonly isEquality: boolean
  }[]
  readonly condition: string
}

/** About this many hashes are in memory at once. */
const hashesPerScan = 500_000

/** Moves behind the next ADD of an ALTER TABLE. */
function nextAddition(sql: TokenCursor): boolean {
  while (!sql.isDone && !sql.at('add')) sql.skip()
  return sql.take('add')
}

/** The new column that a sequence or AUTO_INCREMENT fills. */
function findNewCounter(sql: TokenCursor): string | undefined {
  while (nextAddition(sql)) {
    if (sql.atAny('generated', 'constraint', 'index', 'key', 'unique')) continue
    sql.take('column')
    skipIfExists(sql)
    const name = sql.next().value
    const start = sql.position
    while (!sql.isDone && !sql.at(',')) sql.skip()
    const definition = sql.tokens.slice(start, sql.position).map(({ key }) => key)
    if (
      /^(small|big)?serial\d?\b|\bas identity\b|\bauto_increment\b|\bnextval \(/.test(
        definition.join(' '),
      )
    )
      return name
  }
  return undefined
}

/** Reads a column or expression, and skips its ordering, operator class and collation. */
function readPart(sql: TokenCursor): NewIndex['parts'][number] {
  const { start } = sql
  const name = isName(sql.peek()) ? sql.path().at(-1)?.name : undefined
  const group = sql.start
  const hasGroup = sql.at('(')
  if (hasGroup) sql.skip()
  const isPrefix = hasGroup && name !== undefined && !sql.isPostgres
  const text = isPrefix
    ? `LEFT(${sql.text.slice(start, group)}, ${sql.text.slice(group, sql.end)})`
    : sql.text.slice(start, sql.end)
  let isEquality = true
  for (; !sql.atAny(',', ')'); sql.skip())
    if (sql.atAny('with', 'without')) isEquality = sql.peek(1).value === '='
  return {
    text,
    column: hasGroup && !isPrefix ? undefined : name && columnId(sql, name),
    isEquality,
  }
}

/** Returns nothing for `USING INDEX`, whose index is unique already. */
function readIndex(sql: TokenCursor): NewIndex[] {
  while (!sql.isDone && !sql.atAny('(', ',')) sql.next()
  if (!sql.at('(')) return []
  const parts = sql.group(() => readPart(sql))
  while (!sql.isDone && !sql.atAny('where', ',')) sql.skip()
  const condition = sql.take('where') ? sql.text.slice(sql.start, sql.tokens.at(-1)?.end) : 'true'
  return [{ parts, condition }]
}

function newIndexes(sql: TokenCursor): NewIndex[] {
  if (sql.take('create', 'unique')) return readIndex(sql)
  const indexes: NewIndex[] = []
  while (sql.tokens[0]?.key === 'alter' && nextAddition(sql)) {
    if (sql.take('constraint') && !sql.atAny('unique', 'primary')) sql.next()
    const isExclusion = sql.at('exclude', 'using') || sql.at('exclude', '(')
    if (isExclusion || sql.atAny('unique', 'primary')) indexes.push(...readIndex(sql))
  }
  return indexes
}

/** MySQL's MODIFY and CHANGE can declare a column unique. */
const inlineIndexes = (sql: TokenCursor): NewIndex[] =>
  readRedefinedColumns(sql)
    .filter(
      ({ keywords }) => !sql.isPostgres && /^serial\b|\b(unique|key)\b/.test(keywords.join(' ')),
    )
    .map(({ name, text }) => ({
      parts: [{ text, column: columnId(sql, name), isEquality: true }],
      condition: 'true',
    }))

/** Equal values have equal hashes, on MySQL also under their collation. */
function hashSql({ dialect }: Shard, { parts }: NewIndex): string {
  if (dialect.name === 'postgres')
    return `encode(sha256(convert_to(ROW(${parts.map(({ text }) => text)})::text, 'UTF8')), 'hex') COLLATE "C"`
  const weights = parts.map(({ text }) => `HEX(WEIGHT_STRING(CONCAT(${text})))`)
  return `SHA2(CONCAT_WS(',', ${weights}), 256)`
}

async function countRows({ shard, table }: PhysicalTable, limit = ''): Promise<number> {
  const rows = `(SELECT 1 FROM ${shard.dialect.quote(table)} ${limit}) AS found`
  return Number((await ask(shard, `SELECT count(*) AS total FROM ${rows}`))[0]?.total)
}

/** No index can find the values yet, so each table is scanned once for each range of hashes. */
async function findDuplicate(
  logical: string,
  tables: readonly PhysicalTable[],
  index: NewIndex,
): Promise<readonly PhysicalTable[] | undefined> {
  let total = 0
  for (const table of tables) total += await countRows(table)
  const prefixes = 16 ** 4
  const step = Math.ceil(prefixes / Math.ceil(total / hashesPerScan))
  const hex = (prefix: number) => prefix.toString(16).padStart(4, '0')
  const isSet = index.parts.map(({ text }) => `${text} IS NOT NULL`).join(' AND ')
  for (let from = 0; from < prefixes; from += step) {
    const range = `BETWEEN '${hex(from)}' AND '${hex(Math.min(from + step, prefixes) - 1)}'`
    const seen = new Map<string, PhysicalTable>()
    for (const physical of tables) {
      const { shard, table } = physical
      const { quote } = shard.dialect
      const hashes = `SELECT ${hashSql(shard, index)} AS hash FROM ${quote(table)} AS ${quote(logical)}
        WHERE ${isSet} AND (${index.condition})`
      const text = `SELECT LEFT(hash, 32) AS hash FROM (${hashes}) AS found WHERE LEFT(hash, 4) ${range}`
      for (const { hash } of await ask(shard, text)) {
        const first = seen.get(textOf(hash)) ?? physical
        if (first !== physical) return [first, physical]
        seen.set(textOf(hash), physical)
      }
    }
  }
  return undefined
}

/** Hashes find only equal values, and a comparison of all pairs of rows would take too long. */
function requireLocalExclusion(table: string, keys: readonly string[], { parts }: NewIndex): void {
  const missing = keys.filter((key) => !parts.some((one) => one.isEquality && one.column === key))
  if (missing.length === 0 || parts.every(({ isEquality }) => isEquality)) return
  throw unsupportedSql(
    `The constraint would miss conflicts between rows of ${table} in different shards`,
    `Add ${[...new Set(missing)].join(' and ')} to it. On Postgres you can instead rule out such rows yourself, and add it with each()`,
  )
}

/** @throws {InvalidArgumentError} */
export async function checkExistingRows(
  { set, home, holders }: Draft,
  ddl: TokenizedStatement,
  expanded: readonly PhysicalDdl[],
): Promise<void> {
  const names = expanded.flatMap(({ table = '', on }) =>
    on === 'all' && set.tables.has(table) ? table : [],
  )
  const [first] = names
  if (first === undefined || set.guard === false || names.length * holders.length < 2) return
  const cursor = () => new TokenCursor(ddl, engineOf(set))
  const counter = ddl.tokens[0]?.key === 'alter' && findNewCounter(cursor())
  const indexes = [...newIndexes(cursor()), ...inlineIndexes(cursor())]
  const idOf = (name: string) => columnId(cursor(), name)
  if (!counter && indexes.length === 0) return
  const columns = (await home.read(findColumns(home, first))).map(({ name }) => idOf(name))
  // The statement reports a missing table, and IF NOT EXISTS skips an existing index or column.
  const { objects } = await readDdlContext(set, home)
  const exists = objects.some(({ kind, name }) => kind === 'index' && name === expanded[0]?.index)
  if (columns.length === 0 || exists) return

  const logical = logicalName(set, first)
  const filled: PhysicalTable[] = []
  for (const shard of holders)
    for (const table of names)
      if ((await countRows({ shard, table }, 'LIMIT 1')) > 0) filled.push({ shard, table })
  const keys = [
    ...(set.logicalTables.get(logical) ?? []),
    ...(set.tableShards.get(logical)?.keys ?? []),
  ].map(idOf)
  // On MariaDB nothing would check later writes either.
  if (filled.length > 1 || engineOf(set) === 'mysql')
    for (const index of indexes) requireLocalExclusion(logical, keys, index)
  if (filled.length < 2) return
  if (counter && !columns.includes(idOf(counter)))
    throw unsupportedSql(
      `Each shard would number its own rows of ${logical}, so the values of ${counter} would repeat`,
      'Add a plain column, and fill it with unique ids',
    )
  for (const index of indexes) {
    const named = index.parts.flatMap(({ column }) => column ?? [])
    const hasNewColumn = named.some((column) => !columns.includes(column))
    if (hasNewColumn || keys.every((key) => named.includes(key))) continue
    const places = await findDuplicate(logical, filled, index)
    if (places)
      throw unsupportedSql(
        `The unique index would miss a duplicate of (${index.parts.map(({ text }) => text).join(', ')}) in ${places.map(({ shard, table }) => `${table} of "${shard.name}"`).join(' and ')}`,
        'Find it with GROUP BY through the pool, and change or delete one of the rows',
      )
  }
}
