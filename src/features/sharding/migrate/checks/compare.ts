/**
 * Compares a sharded table before and after a statement, and refuses what is new and would give wrong data:
 *
 * - a key column that is dropped, renamed, generated, or of a type that would place its rows elsewhere;
 * - a counter column, which each shard would fill with the same numbers;
 * - a unique index without the shard key, if rows in different shards already have the same value;
 * - an exclusion constraint without the shard key.
 *
 * It reads the catalog and not the statement, so it holds for every way to write such a change.
 */
import { ConfigurationError } from '../../../../core/errors/errors.ts'
import { readKeyKinds } from '../../database/catalog.ts'
import { type KeyKind, typeOfKind } from '../../map/shard-key.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import type { TokenizedStatement } from '../../sql/syntax/tokens.ts'
import { engineOf } from '../connections.ts'
import { keyChangeError } from '../ddl/table-statement.ts'
import type { Draft } from '../draft.ts'
import { firstTable, hasRows, wordsIn } from '../history/state.ts'
import { findDuplicate, type PhysicalTable } from './duplicates.ts'
import { readShapes, type ShapeColumn, type TableShape, type UniqueIndex } from './table-shape.ts'

export interface TableChange {
  readonly ddl: TokenizedStatement
  readonly logical: string
  /** The table in the first database that has the new shape. */
  readonly changed: string
  readonly before: TableShape
  readonly after: TableShape
  /** Absent if the tables have been changed already. Otherwise it applies the statement to copies of them. */
  readonly copy?: (tables: readonly PhysicalTable[]) => Promise<PhysicalTable[]>
}

const dropsColumn = ({ tokens }: TokenizedStatement): boolean =>
  tokens.some(
    ({ key }, at) =>
      key === 'drop' &&
      !/^(index|key|primary|foreign|constraint|check|default)$/.test(tokens[at + 1]?.key ?? ''),
  )

/** The same column before the statement, perhaps under another name. */
function previousOf(
  { set }: Draft,
  { ddl, before, after }: TableChange,
  column: ShapeColumn,
): ShapeColumn | undefined {
  const inPlace = before.columns.find(({ position }) => position === column.position)
  if (engineOf(set) === 'postgres') return inPlace
  // On MySQL positions shift. The column in the same place is this one only if its name has vanished without a DROP.
  const isRenamed = !dropsColumn(ddl) && !after.columns.some(({ name }) => name === inPlace?.name)
  return (
    before.columns.find(({ name }) => name === column.name) ?? (isRenamed ? inPlace : undefined)
  )
}

/** Among integers and among texts, a new type keeps each value or fails. */
function typeFamily(type: string): string {
  if (/^(tiny|small|medium|big)?int(eger)?\b[^[]*$/.test(type)) return 'integer'
  return /^((var)?char(acter)?|(tiny|medium|long)?text)\b[^[]*$/.test(type) ? 'text' : type
}

/** The columns on which some SQL depends, also through generated columns. */
function columnsIn({ columns }: TableShape, text: string): ShapeColumn[] {
  const words = wordsIn(text)
  const isUsed = ({ name }: ShapeColumn): boolean =>
    words.includes(name) || text.includes(`\`${name}\``) || text.includes(`"${name}"`)
  const used = columns.filter(isUsed)
  const others = { columns: columns.filter((column) => !isUsed(column)), indexes: [] }
  const expressions = used.map(({ expression }) => expression).join(' ')
  return used.length === 0 ? [] : [...used, ...columnsIn(others, expressions)]
}

/** A text that is equal for two indexes that enforce the same rule. */
const sqlOf = ({ parts, condition }: UniqueIndex): string =>
  `${parts.map(({ text, isEquality }) => (isEquality ? text : `${text} &&`))} ${condition}`

const hasSameValues = (one: ShapeColumn, other: ShapeColumn | undefined): boolean =>
  typeFamily(one.type) === typeFamily(other?.type ?? '') &&
  one.collation === other?.collation &&
  one.expression === other.expression

/** Whether the index existed before, over the same values. */
function isUnchanged(draft: Draft, change: TableChange, index: UniqueIndex): boolean {
  const { ddl, before, after } = change
  if (index.file !== undefined && before.indexes.some(({ file }) => file === index.file))
    return true
  // The catalog does not show that USING has computed new values.
  if (engineOf(draft.set) === 'postgres' && /\busing\b/i.test(ddl.text)) return false
  let text = sqlOf(index)
  for (const column of columnsIn(after, text)) {
    const previous = previousOf(draft, change, column)
    if (previous === undefined || !hasSameValues(column, previous)) return false
    text = text.replaceAll(`\`${column.name}\``, () => `\`${previous.name}\``)
  }
  return before.indexes.some((old) => sqlOf(old) === text)
}

/** Each key column, with its kind if rows have been placed by it. */
function keysOf({ set, map }: Draft, logical: string): [string, KeyKind | undefined][] {
  const isPlaced = map?.tables.some(([name]) => name === firstTable(set, logical))
  const tableKinds = map?.tableShards?.find(({ table }) => table === logical)?.kinds
  const withKinds = (keys: readonly string[] = [], kinds: readonly KeyKind[] = []) =>
    keys.map((key, at): [string, KeyKind | undefined] => [key, kinds[at]])
  return [
    ...withKinds(set.logicalTables.get(logical), isPlaced ? map?.kinds : []),
    ...withKinds(set.tableShards.get(logical)?.keys, tableKinds),
  ]
}

async function requireSameKeys(draft: Draft, change: TableChange): Promise<void> {
  const { home } = draft
  const { logical, changed } = change
  for (const [key, kind] of keysOf(draft, logical)) {
    const [before, after] = [change.before, change.after].map(({ columns }) =>
      columns.find(({ name }) => name === key),
    )
    if (before === undefined) continue
    if (after === undefined) throw keyChangeError(logical, key, 'it cannot be dropped or renamed')
    if (after.expression !== '' && after.expression !== before.expression)
      throw keyChangeError(logical, key, 'it cannot be generated')
    if (kind === undefined || (after.type === before.type && after.collation === before.collation))
      continue
    await home.read(readKeyKinds(home, new Map([[changed, [key]]]), [kind])).catch((error) => {
      if (!(error instanceof ConfigurationError)) throw error
      const rule = `it cannot become ${after.type}${after.collation && ` COLLATE ${after.collation}`}`
      throw keyChangeError(logical, `${key} as ${typeOfKind(kind)}`, rule)
    })
  }
}

/** Hashes find only equal values, and a comparison of all pairs of rows would take too long. */
function requireLocalExclusion(
  table: string,
  keys: readonly string[],
  { parts }: UniqueIndex,
): void {
  const missing = keys.filter((key) => !parts.some((one) => one.isEquality && one.column === key))
  if (missing.length === 0 || parts.every(({ isEquality }) => isEquality)) return
  throw unsupportedSql(
    `The constraint would miss conflicts between rows of ${table} in different shards`,
    `Add ${[...new Set(missing)].join(' and ')} to it. On Postgres you can instead rule out such rows yourself, and add it with each()`,
  )
}

async function requireNoDuplicate(
  draft: Draft,
  change: TableChange,
  index: UniqueIndex,
  filled: readonly PhysicalTable[],
): Promise<void> {
  const { ddl, after, copy } = change
  const plain = after.columns.filter(({ name }) => index.parts.some((one) => one.column === name))
  const isNew = (column: ShapeColumn): boolean => !previousOf(draft, change, column)
  // Every row has NULL in such a column, and NULLs are never duplicates.
  if (plain.some((column) => column.isNullByDefault && isNew(column))) return
  const unhashable = plain.find(({ isLoose }) => isLoose)
  if (unhashable)
    throw unsupportedSql(
      `The values of ${unhashable.name} in different shards cannot be compared under a nondeterministic collation`,
      'Add the shard key to the unique index, or rule out duplicates yourself and use each()',
    )
  const hasValuesAlready = columnsIn(after, sqlOf(index)).every((column) => {
    const previous = previousOf(draft, change, column)
    return previous?.name === column.name && hasSameValues(column, previous) && !dropsColumn(ddl)
  })
  const tables = copy && !hasValuesAlready ? await copy(filled) : filled
  const places = await findDuplicate(tables, index, after.columns)
  if (places === undefined) return
  const parts = index.parts.map(({ text }) => text).join(', ')
  throw unsupportedSql(
    `The unique index would miss a duplicate of (${parts}) in ${places.map(({ shard, table }) => `${table} of "${shard.name}"`).join(' and ')}`,
    'Find it with GROUP BY through the pool, and change or delete one of the rows',
  )
}

/** @throws {InvalidArgumentError} */
export async function checkChange(draft: Draft, change: TableChange): Promise<void> {
  const { set, holders } = draft
  const { logical, after } = change
  await requireSameKeys(draft, change)
  const names = set.tableShards.get(logical)?.names ?? [logical]
  if (set.guard === false || names.length * holders.length < 2) return
  const counter = after.columns.find((one) => one.isCounter && !previousOf(draft, change, one))
  const indexes = after.indexes.filter((index) => !isUnchanged(draft, change, index))
  if (counter === undefined && indexes.length === 0) return

  const filled: PhysicalTable[] = []
  for (const shard of holders)
    for (const table of names)
      if (await hasRows(shard, table)) filled.push({ shard, table, source: table })
  const keys = keysOf(draft, logical).map(([key]) => key)
  // On MariaDB nothing would check later writes either.
  if (filled.length > 1 || engineOf(set) === 'mysql')
    for (const index of indexes) requireLocalExclusion(logical, keys, index)
  if (filled.length < 2) return
  if (counter)
    throw unsupportedSql(
      `Each shard would number its own rows of ${logical}, so the values of ${counter.name} would repeat`,
      'Add a plain column, and fill it with unique ids',
    )
  for (const index of indexes) {
    // Equal values of an index with all keys are in one physical table, where the server compares them.
    const hasAllKeys = keys.every((key) => index.parts.some(({ column }) => column === key))
    if (!hasAllKeys) await requireNoDuplicate(draft, change, index, filled)
  }
}

/** For DDL in a transaction. @returns a function that checks all sharded tables, once every database has the statement. */
export async function watchTables(
  draft: Draft,
  ddl: TokenizedStatement,
): Promise<() => Promise<void>> {
  const { set, home } = draft
  const tables = [...set.logicalTables.keys()]
  const firsts = tables.map((logical) => firstTable(set, logical))
  const shapesBefore = await readShapes(home, firsts)
  return async () => {
    const shapesAfter = await readShapes(home, firsts)
    for (const logical of tables) {
      const changed = firstTable(set, logical)
      const before = shapesBefore.get(changed)
      const after = shapesAfter.get(changed)
      if (before && after && JSON.stringify(before) !== JSON.stringify(after))
        await checkChange(draft, { ddl, logical, changed, before, after })
    }
  }
}
