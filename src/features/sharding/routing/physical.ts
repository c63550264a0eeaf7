/**
 * Edits that replace logical tables by physical ones. Several physical tables become a `UNION ALL` under the logical name.
 *
 *     FROM orders WHERE id = 3    → FROM orders_1 AS orders WHERE id = 3
 *     FROM orders                 → FROM (SELECT … FROM orders_0 UNION ALL SELECT … FROM orders_1) AS orders
 */

import { inSchema } from '../../../core/runtime/text/sql-schema-names.ts'
import type { ShardView } from '../map/router.ts'
import { physicalName } from '../migrate/names.ts'
import type { SqlRequest } from '../sql/pool/types.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import { render } from '../sql/syntax/render.ts'
import type { Edit, Span, TableReference } from '../sql/syntax/tree.ts'
import { descendants } from '../sql/syntax/walk.ts'
import type { Source } from './analysis/model.ts'
import { matchesOf } from './analysis/relevance.ts'
import { qualifierOf } from './analysis/scope.ts'
import type { BoundStatement } from './call.ts'
import type { Plan } from './plan.ts'
import { amongSql, literalSql } from './schema.ts'
import {
  aliasOf,
  groupingEdits,
  moveLocks,
  orderEdits,
  semijoinHints,
  unionColumns,
  widensExtremes,
} from './unions.ts'
import { type Keys, shardKeysOf, tableKeysOf, tablesOf } from './values.ts'

/** The physical tables of each reference to a sharded table. */
export type Names = ReadonlyMap<TableReference, readonly string[]>

export interface Naming {
  readonly names: Names
  readonly values: readonly unknown[]
  /** The shard keys of all rows that matter, if they were looked up. */
  readonly keys?: Keys | undefined
  /** Hides the rows of buckets that this view does not hold. */
  readonly view?: ShardView | undefined
  /** The edits are for a new SELECT, made of the statement's FROM and WHERE. */
  readonly probe?: 'plain' | 'locking'
}

export const insertAt = (at: number, text: string): Edit => ({ start: at, end: at, text })
export const replace = ({ start, end }: Span, text: string): Edit => ({ start, end, text })

/** With its modifiers and alias. */
export function wholeSpan(reference: TableReference): Span {
  const parts = [reference, ...reference.modifiers, reference.alias ?? reference]
  return {
    start: Math.min(...parts.map(({ start }) => start)),
    end: Math.max(...parts.map(({ end }) => end)),
  }
}

export function namesOf(
  plan: Plan,
  values: readonly unknown[],
  keys?: Keys,
): Map<TableReference, readonly string[]> {
  const names = new Map<TableReference, readonly string[]>()
  for (const use of plan.sharded) {
    const own = tablesOf(plan.schema, use, values, keys)
    const earlier = names.get(use.reference)
    names.set(use.reference, earlier ? [...new Set([...earlier, ...own])] : own)
  }
  return names
}

/** For a statement whose shard keys are known. */
export function namingOf({ plan, request: { values } }: BoundStatement, keys: Keys): Naming {
  return { names: namesOf(plan, values, keys), values, keys }
}

export function hasUnion(names: Names): boolean {
  for (const { length } of names.values()) if (length > 1) return true
  return false
}

/** MySQL's INSERT and MariaDB's DELETE take no alias, so their columns are qualified by the physical name. */
function isRenamed(
  { schema, statement: { tree } }: Plan,
  reference: TableReference,
  { probe }: Naming,
): boolean {
  if (schema.isPostgres || probe || reference.alias) return false
  return (
    (tree.kind === 'insert' || (tree.kind === 'delete' && !tree.from)) && tree.table === reference
  )
}

/** Columns of a table, as the edited statement names them. */
export function columnsSql(
  plan: Plan,
  reference: TableReference,
  columns: readonly string[],
  naming: Naming,
): string[] {
  const { quote } = plan.schema
  const physical = isRenamed(plan, reference, naming) && naming.names.get(reference)?.[0]
  return columns.map((name) => `${quote(physical || aliasOf(reference))}.${quote(name)}`)
}

export function heldSql({ schema }: Plan, { shard }: ShardView, key: readonly string[]): string {
  const table = (name: string) => `${inSchema(name, shard.database.schema)} AS ${name}`
  return `NOT EXISTS (SELECT 1 FROM ${table('holdfast_shard_copied')} JOIN ${table('holdfast_shard_bucket')} USING (scope, bucket)
    WHERE scope = ${literalSql(schema, shard.scope)} AND shard_key = ${shard.dialect.keyText(key)} AND state IN ('arriving', 'left'))`
}

const filterKeysMax = 100

/** MySQL materializes a union, and a lock inside one takes every row that it reads. So each branch repeats the known keys. */
function branchFilters(plan: Plan, { reference, table }: Source, naming: Naming): string[] {
  const { schema } = plan
  const [use, ...others] = plan.sharded.filter((one) => one.reference === reference)
  if (!use || others.length > 0) return []
  function filter(columns: readonly string[], keys: Keys | undefined): string[] {
    if (!keys || keys.length > filterKeysMax || columns.length === 0) return []
    return [amongSql(schema, columns.map(schema.quote), keys)]
  }
  return [
    ...filter(schema.shardKey(table), naming.keys ?? shardKeysOf(schema, [use], naming.values)),
    ...filter(schema.tableKey(table), tableKeysOf(schema, use, naming.values)),
  ]
}

const indexHint = /^(use|force|ignore)\b/i

/** One reference to a table, with what its edits depend on. */
interface Replacement {
  readonly plan: Plan
  readonly source: Source
  readonly naming: Naming
  readonly names: readonly string[]
  /** The schema that the statement names on Postgres, with its dot. */
  readonly prefix: string
  readonly alias: string
  /** The text of each, such as an index hint. */
  readonly modifiers: readonly string[]
  /** During a move, the condition that hides the rows of other databases. */
  readonly held: string | undefined
}

function referenceEdits(
  plan: Plan,
  source: Source,
  naming: Naming,
  lock: string | undefined,
): Edit[] {
  const { quote, isPostgres, shardKey } = plan.schema
  const { reference, table } = source
  const { view } = naming
  const names = naming.names.get(reference) ?? [table]
  const prefix = isPostgres && reference.schema ? `${quote(reference.schema.name)}.` : ''
  const alias = quote(aliasOf(reference))
  const modifiers = reference.modifiers.map(({ start, end }) =>
    plan.statement.text.slice(start, end),
  )
  const held =
    view?.isMoving && source.kind === 'sharded'
      ? heldSql(plan, view, columnsSql(plan, reference, shardKey(table), naming))
      : undefined
  const replacement = { plan, source, naming, names, prefix, alias, modifiers, held }
  const canFilterByJoin = isPostgres && reference.columnAliases.length === 0
  if (names.length === 1 && (!held || canFilterByJoin)) return tableNameEdits(replacement)
  return [replace(wholeSpan(reference), derivedTableSql(replacement, lock))]
}

function tableNameEdits(replacement: Replacement): Edit[] {
  const { plan, source, naming, names, prefix, alias, modifiers, held } = replacement
  const { quote, isPostgres, catalog } = plan.schema
  const { reference, table } = source
  const [name = table] = names
  const namesDatabase = !isPostgres && catalog.schemas.has(reference.schema?.name ?? '')
  const edits = name !== table || namesDatabase ? [replace(reference, prefix + quote(name))] : []
  if (name !== table) {
    // These modifiers come before the alias.
    const last = reference.modifiers.find((_, at) => /^(partition|\*)/i.test(modifiers[at] ?? ''))
    if (!reference.alias && !isRenamed(plan, reference, naming))
      edits.push(insertAt((last ?? reference).end, ` AS ${alias}`))
    // The indexes of a physical table can have other names, and a hint does not change the result.
    for (const [at, span] of reference.modifiers.entries())
      if (indexHint.test(modifiers[at] ?? '')) edits.push(replace(span, ''))
  }
  if (!held) return edits
  // Unlike a subquery, a join without columns keeps the table's primary key and row type.
  const { start, end } = wholeSpan(reference)
  return [
    insertAt(start, '('),
    ...edits,
    insertAt(end, ` JOIN (SELECT) AS holdfast_${start} ON ${held})`),
  ]
}

function derivedTableSql(replacement: Replacement, lock: string | undefined): string {
  const { plan, source, naming, names, prefix, alias, modifiers, held } = replacement
  const { quote, isPostgres } = plan.schema
  const { table } = source
  const selective = modifiers.find((text) => !indexHint.test(text))
  if (selective)
    throw unsupportedSql(
      `${selective} cannot be applied to the shards of ${table}`,
      'Leave it out, or name one shard key and table key',
    )
  const filters = held ? [held] : []
  if (!isPostgres || lock) filters.push(...branchFilters(plan, source, naming))
  const where = filters.length > 0 ? ` WHERE ${filters.join(' AND ')}` : ''
  const columns = unionColumns(plan, table).map(({ name }) => quote(name))
  const branches = names.map((name) => {
    const select = `SELECT ${columns.join(', ') || '*'} FROM ${prefix}${quote(name)} AS ${alias}${where}`
    if (!lock) return select
    return isPostgres ? `SELECT * FROM (${select} ${lock}) AS ${alias}` : `(${select} ${lock})`
  })
  // This keeps MySQL from merging the derived table, and still lets it push conditions down. MariaDB skips the comment.
  const having =
    names.length === 1 && !lock && widensExtremes(plan, table) ? ' /*!80000 HAVING true */' : ''
  return `(${branches.join(' UNION ALL ')}${having}) AS ${alias}`
}

/** MySQL names an output by its text, which the other edits change. The client would take a `?` in an alias for a parameter. */
function outputAliases({ statement: { tree, text }, sources, schema }: Plan): Edit[] {
  if (tree.kind !== 'select') return []
  return tree.outputs.flatMap(({ alias, start, end, expression }) => {
    const hasTable = sources.some(({ reference }) => start < reference.start && reference.end < end)
    if (alias || !hasTable) return []
    // The merger copies a window call with the edits at its end.
    if (descendants(expression).some((node) => node.kind === 'call' && node.window)) return []
    const name = text.slice(start, end).slice(0, 255)
    return /[?:\0\ud800-\udfff]/.test(name) ? [] : insertAt(end, ` AS ${schema.quote(name)} `)
  })
}

export function tableEdits(plan: Plan, naming: Naming): Edit[] {
  const { schema } = plan
  const unions = new Set(
    [...naming.names].flatMap(([reference, names]) => (names[1] ? [reference] : [])),
  )
  const { locks, edits } = moveLocks(plan, unions, naming.probe === 'plain')
  if (naming.probe === 'locking')
    for (const { reference } of plan.targets.values()) locks.set(reference, 'FOR UPDATE')
  for (const source of new Map(plan.sources.map((one) => [one.reference, one])).values())
    edits.push(...referenceEdits(plan, source, naming, locks.get(source.reference)))
  for (const [column, { reference }] of plan.qualified) {
    const [last, owner] = qualifierOf(column).toReversed()
    const physical = isRenamed(plan, reference, naming) && naming.names.get(reference)?.[0]
    if (last && (physical || schema.catalog.schemas.has(owner?.name ?? '')))
      edits.push({ start: column.start, end: last.end, text: schema.quote(physical || last.name) })
  }
  for (const [write, { table }] of plan.targets) {
    const constraint = write.kind === 'insert' && write.conflict?.constraint
    const [physical = table] = naming.names.get(write.table) ?? []
    if (constraint)
      edits.push(replace(constraint, schema.quote(physicalName(constraint.name, table, physical))))
  }
  if (!schema.isPostgres) edits.push(...outputAliases(plan))
  if (!schema.isPostgres && (unions.size > 0 || naming.view?.isMoving))
    edits.push(...semijoinHints(plan))
  if (unions.size === 0) return edits
  if (matchesOf(plan).some(({ table }) => table && unions.has(table)))
    throw unsupportedSql(
      'This statement needs a union of physical tables, which MATCH cannot search',
      'Select the keys of the matching rows first, or name the table key',
    )
  return [...edits, ...orderEdits(plan, unions, naming.values), ...groupingEdits(plan, unions)]
}

const textsMax = 64

/** The request for a statement whose parameters all stay. */
export function rewritten(
  plan: Plan,
  request: SqlRequest,
  naming: Naming,
  more: readonly Edit[] = [],
): SqlRequest {
  let choice = ''
  for (const [name] of naming.names.values()) choice += `${name} `
  const isReusable = more.length === 0 && !hasUnion(naming.names)
  let text = isReusable ? plan.texts.get(choice) : undefined
  if (text === undefined) {
    const edits = [...tableEdits(plan, naming), ...more]
    text = render({ text: plan.statement.text, parameters: [] }, [], edits).text
    if (isReusable && plan.texts.size < textsMax && text.length < 4_096)
      plan.texts.set(choice, text)
  }
  return { ...request, text }
}
