/**
 * Name resolution, for the router and the merger. A name that could mean several things resolves to no term, so no proof rests on it.
 *
 *     SELECT total FROM (SELECT cents AS total FROM orders) o
 *       `total` is the term `o.total`, whose origin is the term `orders.cents`
 */
import type {
  ColumnReference,
  Expression,
  FromItem,
  Identifier,
  Join,
  Output,
  Query,
  Select,
  TableReference,
} from '../../sql/syntax/tree.ts'
import { domainOf, isSameLetters, type Schema, tableKind } from '../schema.ts'
import type { Region, Relation, Source, Term } from './model.ts'

export interface NamedRelation extends Relation {
  readonly name: string | undefined
  readonly source?: Source
  /** The table, subquery or function after FROM. */
  readonly item?: FromItem
  /** The query of a subquery or common table expression. */
  readonly body?: Query | undefined
}

/** A relation in the FROM of a query. */
export interface PlacedRelation extends NamedRelation {
  readonly item: FromItem
  readonly select: Select
  /** Whether an outer join can fill it with nulls. */
  readonly isOptional: boolean
}

/** What a name in an expression refers to. */
export interface Referent {
  readonly relation: NamedRelation | undefined
  /** The column, if a proof may rest on it. */
  readonly term?: Term | undefined
  /** The column's name. Absent for a whole row. */
  readonly name?: string
  /** Whether the relation is a guess: USING has merged its column with another, or its columns are not known. */
  readonly isGuess?: boolean
}

/** What a FROM clause provides. Its own columns are those of `*`. */
export interface Namespace extends Relation {
  readonly relations: readonly NamedRelation[]
}

export interface Scope extends Namespace {
  readonly parent: Scope | undefined
  /** Each call analyzes one use. */
  readonly commonTables: ReadonlyMap<string, (region: Region) => Omit<NamedRelation, 'name'>>
  /** Names that mean an output if this scope has no such column. */
  readonly outputs?: readonly (string | undefined)[]
  /** Names that may mean an output even if it has. */
  readonly aliases?: readonly string[]
}

export const unknownRelation: Relation = { columns: [], isOpen: true }
export const emptyNamespace: Namespace = { columns: [], isOpen: false, relations: [] }

export const scopeIn = (parent: Scope, { columns, isOpen, relations }: Namespace): Scope => ({
  columns,
  isOpen,
  relations,
  parent,
  commonTables: parent.commonTables,
})

export const namespaceOf = (relation: NamedRelation): Namespace => ({
  columns: relation.columns,
  isOpen: relation.isOpen,
  relations: [relation],
})

export const concatenate = (left: Namespace, right: Namespace): Namespace => ({
  columns: [...left.columns, ...right.columns],
  isOpen: left.isOpen || right.isOpen,
  relations: [...left.relations, ...right.relations],
})

export function columnOf(relation: Pick<Relation, 'columns'>, name: string): Term | undefined {
  const found = relation.columns.filter((column) => column.name === name)
  return found.length === 1 ? found[0] : undefined
}

export function qualifierOf({ kind, path }: ColumnReference): readonly Identifier[] {
  return kind === 'star' ? path : path.slice(0, -1)
}

export function findRelation(
  schema: Schema,
  scope: Scope | undefined,
  qualifier: readonly Identifier[],
): NamedRelation | undefined {
  if (scope === undefined) return undefined
  const name = qualifier.at(-1)?.name ?? ''
  const found = scope.relations.find((relation) => relation.name === name)
  if (found) return found
  if (!schema.isPostgres && scope.relations.some((other) => isSameLetters(other.name, name)))
    return undefined
  return findRelation(schema, scope.parent, qualifier)
}

function findColumn(scope: Scope | undefined, name: string): Referent | undefined {
  if (scope === undefined) return undefined
  const owners = scope.relations.filter(({ columns }) => columns.some((one) => one.name === name))
  if (owners.length > 0) {
    const term = scope.aliases?.includes(name) ? undefined : columnOf(scope, name)
    return { relation: owners[0], term, name, isGuess: owners.length > 1 }
  }
  if (scope.outputs?.includes(name)) return { relation: undefined }
  const open = scope.relations.find(({ isOpen }) => isOpen)
  if (open) return { relation: open, name, isGuess: true }
  const outer = findColumn(scope.parent, name)
  // The database may have given this name to a column here.
  const mayHaveIt = scope.isOpen || scope.columns.some((column) => column.name === undefined)
  return outer && mayHaveIt ? { ...outer, term: undefined } : outer
}

export function resolveName(
  schema: Schema,
  scope: Scope,
  node: ColumnReference,
): Referent | undefined {
  const qualifier = qualifierOf(node)
  if (node.kind === 'star')
    return qualifier.length > 0 ? { relation: findRelation(schema, scope, qualifier) } : undefined
  const name = schema.fold(node.path.at(-1)?.name ?? '')
  if (qualifier.length === 0)
    return findColumn(scope, name) ?? { relation: findRelation(schema, scope, node.path) }
  const relation = findRelation(schema, scope, qualifier)
  return { relation, name, term: relation && columnOf(relation, name) }
}

export function withAliases(
  { fold }: Schema,
  relation: Relation,
  aliases: readonly Identifier[],
): Relation {
  if (aliases.length === 0) return relation
  const names = aliases.map(({ name }) => ({ name: fold(name), label: name }))
  if (relation.isOpen) return { columns: names, isOpen: true }
  const columns = relation.columns.map((origin, at) => ({
    name: origin.name,
    label: origin.label,
    ...names[at],
    domain: origin.domain,
    origin,
  }))
  return { columns, isOpen: false }
}

/** USING and NATURAL merge pairs of columns. */
export function joinNamespaces(
  { fold }: Schema,
  join: Join,
  left: Namespace,
  right: Namespace,
): { namespace: Namespace; pairs: (readonly [Term | undefined, Term | undefined])[] } {
  const both = concatenate(left, right)
  if (join.using === undefined) return { namespace: both, pairs: [] }
  const isShared = ({ name, isInvisible }: Term) =>
    !isInvisible &&
    name !== undefined &&
    !(columnOf(right, name) ?? { isInvisible: true }).isInvisible
  const names =
    join.using === 'natural'
      ? left.columns.filter(isShared).map(({ name = '' }) => name)
      : join.using.map(({ name }) => fold(name))
  const pairs = names.map((name) => [columnOf(left, name), columnOf(right, name)] as const)
  const merged = pairs.map(([one, other], at) => {
    const isPlain = join.type !== 'full' && one?.domain === other?.domain
    return (isPlain && (join.type === 'right' ? other : one)) || { name: names[at] }
  })
  const rest = both.columns.filter(({ name }) => !names.includes(name ?? ''))
  const isUnknown =
    join.using === 'natural' &&
    (both.isOpen || rest.some(({ name, isInvisible }) => !name || isInvisible))
  // Open, because the engines order these columns differently.
  const namespace = { ...both, columns: isUnknown ? [] : [...merged, ...rest], isOpen: true }
  return { namespace, pairs }
}

export function tableRelation(
  schema: Schema,
  reference: TableReference,
  region: Region,
): NamedRelation & { readonly source: Source } {
  const table = reference.name.name
  const kind = tableKind(schema, reference)
  const source: Source = { reference, table, kind, region, columns: [] }
  const keys = [...schema.shardKey(table), ...schema.tableKey(table)]
  const isListed = kind === 'sharded' || kind === 'broadcast'
  const listed = (isListed && schema.catalog.tables.get(table)) || []
  for (const column of listed) {
    const name = schema.fold(column.name)
    const isKey = keys.includes(name)
    const isNotNull = isKey || !column.isNullable
    const isInvisible = schema.catalog.invisible.has(`${table}.${column.name}`)
    const domain = domainOf(column, isKey)
    source.columns.push({
      name,
      label: column.name,
      domain,
      source,
      column,
      isNotNull,
      isInvisible,
    })
  }
  const isOpen = listed.length === 0
  const relation = withAliases(schema, { columns: source.columns, isOpen }, reference.columnAliases)
  return { ...relation, name: reference.alias?.name ?? table, source }
}

/** The name of an output without an alias, unless the database makes one up. */
function impliedName(schema: Schema, node: Expression): string | undefined {
  if (node.kind === 'column') return node.path.at(-1)?.name
  if (!schema.isPostgres) return undefined
  if (node.kind === 'cast') return impliedName(schema, node.operand)
  return node.kind === 'call' && node.name !== 'trim' ? node.name : undefined
}

export const outputName = (schema: Schema, { alias, expression }: Output): string | undefined =>
  alias?.name ?? impliedName(schema, expression)

/** The columns of a select list or of RETURNING. */
export function project(
  { schema, terms }: { schema: Schema; terms: ReadonlyMap<Expression, Term | undefined> },
  outputs: readonly Output[],
  scope: Scope,
  barrierOf: (origin: Term | undefined) => Region | undefined,
): Relation {
  let isOpen = false
  const columns = outputs.flatMap((output) => {
    const node = output.expression
    const passOn = (origin: Term | undefined, label: string | undefined): Term => ({
      name: label && schema.fold(label),
      label,
      domain: origin?.domain,
      output,
      origin,
      barrier: barrierOf(origin),
    })
    isOpen ||= node.kind === 'operation' && node.operator === 'fields'
    if (node.kind !== 'star') return passOn(terms.get(node), outputName(schema, output))
    const isQualified = node.path.length > 0
    const all = isQualified ? (findRelation(schema, scope, node.path) ?? unknownRelation) : scope
    isOpen ||= all.isOpen
    const visible = all.columns.filter(({ isInvisible }) => !isInvisible)
    return visible.map((origin) => passOn(origin, origin.label ?? origin.name))
  })
  return { columns, isOpen }
}

/** The scope in which nothing is known of these columns. */
export function withUnknown(scope: Scope, terms: readonly (Term | undefined)[]): Scope {
  const replace = <Some extends Relation>(relation: Some): Some => ({
    ...relation,
    columns: relation.columns.map((term) => (terms.includes(term) ? { name: term.name } : term)),
  })
  return { ...replace(scope), relations: scope.relations.map(replace) }
}
