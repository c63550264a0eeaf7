/**
 * A unique index without the keys holds in one physical table only, so an upsert would miss a conflicting row elsewhere. The
 * shards are asked for such rows first, and the upsert is refused if there is one.
 */

import { type CanonicalKey, keyText } from '../../map/shard-key.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { render } from '../../sql/syntax/render.ts'
import type { Edit, Insert, Item } from '../../sql/syntax/tree.ts'
import { descendants } from '../../sql/syntax/walk.ts'
import { insertedColumns } from '../analysis/conditions.ts'
import { type Parts, queryPrimaries, type RoutedCall, separated } from '../call.ts'
import { heldSql } from '../physical.ts'
import type { Plan } from '../plan.ts'
import { amongSql, domainOf, literalSql } from '../schema.ts'
import { constantOf, distinctKeys } from '../values.ts'
import { targetOf } from './find-keys.ts'
import { isDefault, type NewRow, type NewRows } from './new-rows.ts'

/** What one row gets in the columns of an index. */
export interface Entry {
  /** Its shard key and table key. */
  readonly place: CanonicalKey
  readonly values: readonly Parts[]
  /** Absent if only the database can compute or compare them. */
  readonly texts: readonly string[] | undefined
}

/** Each physical table repeats the parameters of a row on MySQL. */
export const comparisonsPerQuery = 4_000

export const keysOf = ({ schema }: Plan, table: string): string[] => [
  ...schema.shardKey(table),
  ...schema.tableKey(table),
]

export function conflictRefusal(plan: Plan, { table: { name } }: Insert, reason: string): Error {
  return unsupportedSql(
    `The upsert into ${name.name} ${reason}`,
    `Select the row and then update or insert it, or add ${[...new Set(keysOf(plan, name.name))].join(' and ')} to the unique index`,
  )
}

/** The unique keys on which the upsert can conflict with a row of other keys. */
export function globalUniques(plan: Plan, insert: Insert): string[][] {
  const { conflict } = insert
  if (conflict === undefined) return []
  const { catalog, fold } = plan.schema
  const table = insert.table.name.name
  const named = conflict.target.map(
    (node) => (node.kind === 'column' && node.path.at(-1)?.name) || '',
  )
  const all = [catalog.uniqueKeys, ...(conflict.constraint ? [] : [catalog.conflictIndexes])]
  const uniques = (named.length > 0 ? [named] : all.flatMap((indexes) => indexes.get(table) ?? []))
    .map((unique) => unique.map(fold))
    .filter((unique) => !keysOf(plan, table).every((key) => unique.includes(key)))
  const isComputed = (name: string) =>
    !name || catalog.tables.get(table)?.some((one) => one.isGenerated && fold(one.name) === name)
  if (uniques.flat().some(isComputed))
    throw conflictRefusal(
      plan,
      insert,
      'can conflict on an expression, which other shards cannot be asked for',
    )
  return uniques
}

/** MySQL's usual collations ignore case, accents and trailing spaces. */
const foldText = (text: string): string =>
  text.normalize('NFKD').replace(/\p{M}/gu, '').trimEnd().toUpperCase()

interface Candidate extends NewRow {
  readonly cells: readonly (readonly [column: string, cell: Item])[]
}

/** A column with its default is not compared, which can only find more rows. */
function candidatesOf(
  { plan, request }: RoutedCall,
  insert: Insert,
  { rows, edits }: NewRows,
  unique: readonly string[],
): Candidate[] {
  const columns = insertedColumns(plan.schema, insert)
  const seen = new Map<string, string>()
  return rows.flatMap((own) => {
    if (!own.row)
      throw conflictRefusal(
        plan,
        insert,
        `selects its rows, which can conflict on ${unique} in other shards`,
      )
    const cells = unique
      .map((name) => [name, own.row?.cells[columns.indexOf(name)] as Item] as const)
      .filter(([, cell]) => !isDefault(cell))
    const constants = cells.map(
      ([, { expression }]) => constantOf(expression, request.values, 'text') ?? null,
    )
    if (cells.length === 0 || constants.includes(null)) return []
    if (
      cells.some(([, { expression }]) =>
        descendants(expression).some(({ kind }) => kind === 'table'),
      )
    )
      throw conflictRefusal(plan, insert, `takes ${unique} from a subquery`)
    const texts = cells.map(([, cell], at) =>
      /symbol|object/.test(typeof constants[at])
        ? JSON.stringify(
            render(
              plan.statement,
              request.values,
              edits.filter(({ start }) => start === cell.start),
              [cell],
            ),
            (_, value) => (typeof value === 'bigint' ? String(value) : value),
          )
        : String(constants[at]),
    )
    const value = plan.schema.isPostgres ? texts.join('\0') : texts.map(foldText).join('\0')
    const place = keyText([...own.key, ...own.tableKey])
    if ((seen.get(value) ?? place) !== place)
      throw conflictRefusal(plan, insert, `has rows with the same ${unique} and different keys`)
    seen.set(value, place)
    return { ...own, cells }
  })
}

const columnIn = ({ schema }: Plan, table: string, name: string) =>
  schema.catalog.tables.get(table)?.find((column) => column.name === name)

/** What the column would store, such as the date of a timestamp. */
function storedSql(plan: Plan, table: string, name: string, cell: Item | string): Parts {
  const type = plan.schema.isPostgres && columnIn(plan, table, name)?.declaredType
  return ['(', cell, type ? `)::${type}` : ')']
}

/** Only the database knows which of the new rows are equal in `citext`, or in computed values. */
async function requireDistinct(
  { access, plan, request }: RoutedCall,
  insert: Insert,
  candidates: readonly Candidate[],
  edits: readonly Edit[],
): Promise<void> {
  const { isPostgres, quote } = plan.schema
  const { table, shards } = targetOf(plan, insert)
  const places = candidates.map(({ key, tableKey }) => keyText([...key, ...tableKey]))
  const numbers = new Map(places.map((place, at) => [place, at]))
  const isPlain = ([name, { expression }]: Candidate['cells'][number]): boolean => {
    const column = columnIn(plan, table, name)
    return (
      !!column &&
      /^(text|integer)$/.test(domainOf(column, false)) &&
      /^(literal|parameter)$/.test(expression.kind)
    )
  }
  if (!isPostgres || numbers.size < 2 || candidates.every(({ cells }) => cells.every(isPlain)))
    return
  const names = [...new Set(candidates.flatMap(({ cells }) => cells.map(([name]) => name)))]
  const tuples = candidates.map(({ cells }, at) => [
    `(${numbers.get(places[at] ?? '')}`,
    ...names.flatMap((name) => {
      const cell = cells.find(([own]) => own === name)?.[1]
      return [', ', ...(cell ? storedSql(plan, table, name, cell) : ['NULL'])]
    }),
    ')',
  ])
  const columns = names.map(quote)
  // The empty branch gives the collations.
  const query = render(plan.statement, request.values, edits, [
    `SELECT 1 FROM (SELECT 0 AS holdfast_place, ${columns} FROM ${quote(shards?.names[0] ?? table)} WHERE false UNION ALL VALUES `,
    ...separated(tuples, ', '),
    `) AS proposed WHERE (${columns}) IS NOT NULL GROUP BY ${columns} HAVING count(DISTINCT holdfast_place) > 1 LIMIT 1`,
  ])
  const found = await queryPrimaries(access, [candidates[0]?.key ?? []], () => query)
  if (access.client.rowsOf(found).length > 0)
    throw conflictRefusal(plan, insert, `has rows with the same ${names} and different keys`)
}

const qualified = ({ schema }: Plan, name: string) => `holdfast_row.${schema.quote(name)}`

/** A condition that the row has the unique values of a candidate, and other keys. */
function conflictsSql(plan: Plan, table: string, candidates: readonly Candidate[]): Parts {
  const { schema } = plan
  const keyNames = keysOf(plan, table)
  const keys = keyNames.map((name) => qualified(plan, name))
  const [compared, other] = new Set(
    candidates.map(({ cells }) => cells.map(([name]) => qualified(plan, name)).join()),
  )
  if (!schema.isPostgres || other || candidates.length === 1) {
    const each = candidates.map(({ cells, key, tableKey }) => [
      ...cells.flatMap(([name, cell]) => [
        `${qualified(plan, name)} = `,
        ...storedSql(plan, table, name, cell),
        ' AND ',
      ]),
      `NOT (${amongSql(schema, keys, [[...key, ...tableKey]])})`,
    ])
    return separated(each, ' OR ')
  }
  // Postgres is slow to compile a long OR.
  const tuples = candidates.map(({ cells, key, tableKey }) => {
    const parts = [...key, ...tableKey].map(
      (part, at) => [keyNames[at] ?? '', literalSql(schema, part)] as const,
    )
    const values = [...parts, ...cells].map(([name, cell]) => storedSql(plan, table, name, cell))
    return ['(', ...separated(values, ', '), ')']
  })
  const columns = [...keys, ...(candidates[0]?.cells ?? [])].map((_, at) => `column${at + 1}`)
  return [
    'EXISTS (SELECT FROM (VALUES ',
    ...separated(tuples, ', '),
    `) AS proposed WHERE (${compared}) = (${columns.slice(keys.length)}) AND (${keys}) <> (${columns.slice(0, keys.length)}))`,
  ]
}

export async function requireLocalConflicts(
  call: RoutedCall,
  insert: Insert,
  { rows, edits }: NewRows,
): Promise<void> {
  const { access, plan, request } = call
  const { schema } = plan
  const { table, shards } = targetOf(plan, insert)
  const replacements = edits.filter(({ start, end }) => start < end)
  for (const unique of globalUniques(plan, insert)) {
    const covers = (key: readonly string[]) => key.every((name) => unique.includes(name))
    const candidates = candidatesOf(call, insert, { rows, edits }, unique)
    await requireDistinct(call, insert, candidates, replacements)
    const comparisons = candidates.flatMap((candidate) =>
      (covers(schema.tableKey(table)) ? [candidate.table] : (shards?.names ?? [])).map((name) => ({
        name,
        candidate,
      })),
    )
    const scope = covers(schema.shardKey(table)) ? distinctKeys(rows.map(({ key }) => key)) : 'all'
    while (comparisons.length > 0) {
      const batch = comparisons.splice(0, comparisonsPerQuery)
      const found = await queryPrimaries(access, scope, (view) => {
        const held = view.isMoving
          ? ` AND ${heldSql(
              plan,
              view,
              schema.shardKey(table).map((name) => qualified(plan, name)),
            )}`
          : ''
        const selects = [...new Set(batch.map(({ name }) => name))].map((name) => [
          `SELECT 1 FROM ${schema.quote(name)} AS holdfast_row WHERE (`,
          ...conflictsSql(
            plan,
            table,
            batch.flatMap((one) => (one.name === name ? one.candidate : [])),
          ),
          `)${held}`,
        ])
        const parts = [...separated(selects, ' UNION ALL '), ' LIMIT 1']
        return {
          ...render(plan.statement, request.values, replacements, parts),
          isPrepared: request.isPrepared,
        }
      })
      if (access.client.rowsOf(found).length > 0)
        throw conflictRefusal(
          plan,
          insert,
          `conflicts on ${unique} with a row that has another shard key or table key`,
        )
    }
  }
}
