/**
 * Name resolution. A name that could mean several things resolves to nothing, so no proof rests on it.
 */
import type {
  ColumnReference,
  Expression,
  Identifier,
  Join,
  Output,
  TableReference,
} from '../../sql/syntax/tree.ts'
import { domainOf, isSameLetters, type Schema, tableKind } from '../schema.ts'
import type { Region, Relation, Source, Term } from './model.ts'

export interface NamedRelation extends Relation {
  readonly name: string | undefined
  readonly source?: Source
}

/** What a FROM clause provides. Its own columns are those of `*`. */
export interface Namespace extends Relation {
  readonly relations: readonly NamedRelation[]
}

export interface Scope extends Namespace {
  readonly parent: Scope | undefined
  /** Each call analyzes one use. */
  readonly commonTables: ReadonlyMap<string, (region: Region) => Relation>
  /** Names that may mean an output instead of a column. */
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

export function findColumn(scope: Scope | undefined, name: string): Term | undefined {
  if (scope === undefined || scope.aliases?.includes(name)) return undefined
  const mayHaveIt = scope.isOpen || scope.columns.some((column) => (column.name ?? name) === name)
  return mayHaveIt ? columnOf(scope, name) : findColumn(scope.parent, name)
}

export function withAliases(
  { fold }: Schema,
  relation: Relation,
  aliases: readonly Identifier[],
): Relation {
  if (aliases.length === 0) return relation
  const names = aliases.map(({ name }) => fold(name))
  if (relation.isOpen) return { columns: names.map((name) => ({ name })), isOpen: true }
  const columns = relation.columns.map((origin, at) => ({
    name: names[at] ?? origin.name,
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
  const names =
    join.using === 'natural'
      ? left.columns.flatMap(({ name }) => (name && columnOf(right, name) ? [name] : []))
      : join.using.map(({ name }) => fold(name))
  const pairs = names.map((name) => [columnOf(left, name), columnOf(right, name)] as const)
  const merged = pairs.map(([one, other], at) => {
    const isPlain = join.type !== 'full' && one?.domain === other?.domain
    return (isPlain && (join.type === 'right' ? other : one)) || { name: names[at] }
  })
  const rest = both.columns.filter(({ name }) => !names.includes(name ?? ''))
  const isUnknown = join.using === 'natural' && (both.isOpen || rest.some(({ name }) => !name))
  // Open, because the engines order these columns differently.
  const namespace = { ...both, columns: isUnknown ? [] : [...merged, ...rest], isOpen: true }
  return { namespace, pairs }
}

export function tableRelation(
  schema: Schema,
  reference: TableReference,
  region: Region,
): Required<NamedRelation> {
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
    source.columns.push({ name, domain: domainOf(column, isKey), source, isNotNull })
  }
  const isOpen =
    listed.length === 0 ||
    listed.some(({ name }) => schema.catalog.invisible.has(`${table}.${name}`))
  const relation = withAliases(schema, { columns: source.columns, isOpen }, reference.columnAliases)
  return { ...relation, name: reference.alias?.name ?? table, source }
}

/** The columns of a select list or of RETURNING. */
export function project(
  { schema, terms }: { schema: Schema; terms: ReadonlyMap<Expression, Term | undefined> },
  outputs: readonly Output[],
  scope: Scope,
  barrierOf: (origin: Term | undefined) => Region | undefined,
): Relation {
  const passOn = (origin: Term | undefined, name: string | undefined): Term => ({
    name: name && schema.fold(name),
    domain: origin?.domain,
    origin,
    barrier: barrierOf(origin),
  })
  let isOpen = false
  const columns = outputs.flatMap(({ expression: node, alias }) => {
    const name = alias ?? (node.kind === 'column' ? node.path.at(-1) : undefined)
    if (node.kind !== 'star') {
      // It may be `(row).*`, which has any number of columns.
      isOpen ||=
        node.kind === 'operation' && node.operator === 'other' && !name && !node.operands[1]
      return passOn(terms.get(node), name?.name)
    }
    const all = node.path[0] ? (findRelation(schema, scope, node.path) ?? unknownRelation) : scope
    isOpen ||= all.isOpen
    return all.columns.map((origin) => passOn(origin, origin.name))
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
