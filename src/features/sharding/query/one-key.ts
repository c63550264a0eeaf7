/**
 * A query of any shape runs in one database if each sharded table in it is confined to the same shard key: by a condition of its
 * own, or by a join or correlation with a table that is.
 */
import type { AndNode, SelectQueryNode } from 'kysely'
import type { Tables } from '../database/catalog.ts'
import type { Router } from '../map/router.ts'
import { type CanonicalKey, canonicalKey, dependsOnCollation, keyText } from '../map/shard-key.ts'
import type { QueryCatalog } from './logical-catalog.ts'
import { physicalSource } from './physical.ts'
import { findKeys, requireRead, resolveSource, type Source, sharesKey } from './route.ts'
import { groupDependents, keyLinks, requireOrderInUnion, starredTables } from './table-keys.ts'
import { is, type Node, raw, rewrite } from './tree.ts'

interface Context {
  readonly router: Router
  readonly tables: Tables
  readonly catalog: QueryCatalog
}

interface OneKeyRoute {
  /** With physical tables. */
  readonly query: SelectQueryNode
  /** None if the query can match no row of a sharded table. */
  readonly keys: readonly CanonicalKey[]
  readonly starred: readonly string[]
}

interface Findings {
  readonly keys: Map<string, CanonicalKey>
  readonly starred: string[]
  /** The tables with table shards. */
  readonly split: string[]
  isConfined: boolean
}

/** Returns `undefined` if the query can read rows of several keys. */
export function routeOneKey(tree: SelectQueryNode, context: Context): OneKeyRoute | undefined {
  const found: Findings = { keys: new Map(), starred: [], split: [], isConfined: true }
  const query = visit(tree, [], context, found)
  if (!found.isConfined || found.keys.size > 1) return undefined
  requireOrderInUnion(tree, found.split, context.catalog)
  return { query, keys: [...found.keys.values()], starred: found.starred }
}

/** A subquery or function is no source of its own. */
function sourceOf(node: Node, tables: Tables): Source {
  const isDerived =
    is(node, 'AliasNode') && (is(node.node, 'SelectQueryNode') || is(node.node, 'FunctionNode'))
  return isDerived && is(node.alias, 'IdentifierNode')
    ? { alias: node.alias.name, table: '', keys: [] }
    : resolveSource(node, tables)
}

/** Returns the query with physical tables. */
function visit(
  query: Node,
  enclosing: readonly Source[],
  outer: Context,
  found: Findings,
): SelectQueryNode {
  requireRead(query)
  const { router, catalog } = outer
  const tables = new Map(outer.tables)
  for (const { name, expression } of query.with?.expressions ?? []) {
    requireRead(expression)
    const table = name.table.table.identifier.name
    if (tables.has(table) || router.set.tables.has(table)) found.isConfined = false
    else tables.set(table, [])
  }
  const context = { ...outer, tables }
  const nodes = [...(query.from?.froms ?? []), ...(query.joins ?? []).map(({ table }) => table)]
  const sources = nodes.map((node) => sourceOf(node, tables))
  const visible = enclosing.filter(
    ({ alias }) => !sources.some((own) => own.alias.toLowerCase() === alias.toLowerCase()),
  )
  const confined = confine(query, sources, visible, context, found).map((source) => ({
    ...source,
    isEnclosing: true,
  }))
  found.starred.push(...starredTables(query, sources))
  const route = { query, keys: [...found.keys.values()] }
  const split = sources
    .map(({ table }) => table)
    .filter((table) => router.set.tableShards.has(table))
  found.split.push(...split)
  const grouped = split[0] ? groupDependents(query, sources, catalog) : query
  return rewrite(grouped, (node) => {
    if (node !== grouped && is(node, 'SelectQueryNode'))
      return visit(node, confined, context, found)
    const source = sources[nodes.indexOf(node)]
    return source && physicalSource(route, source, router, catalog)
  }) as SelectQueryNode
}

/** Returns the tables that are confined, with those of enclosing queries. */
function confine(
  query: SelectQueryNode,
  sources: readonly Source[],
  enclosing: readonly Source[],
  { router, catalog }: Context,
  found: Findings,
): Source[] {
  const { joins = [] } = query
  const links = keyLinks(router.set.logicalTables, catalog)
  const firstJoined = sources.length - joins.length
  const confined = [...enclosing]

  function isConfined(source: Source): boolean {
    const own = sources.indexOf(source) - firstJoined
    const condition = joins
      .filter(({ joinType }, at) =>
        at === own ? /Inner|Left/.test(joinType) : at > own && /Inner|Right/.test(joinType),
      )
      .reduce<Node>(
        (left, { on }): AndNode => ({ kind: 'AndNode', left, right: on?.on ?? raw`` }),
        query.where?.where ?? raw``,
      )
    if (sharesKey(condition, source, confined, links)) return true
    const named = findKeys(condition, [source])
    if (named?.some((key) => dependsOnCollation(key, router.kinds))) return false
    const keys = named?.map((key) => canonicalKey(key, router.kinds))
    if (keys === undefined || keys.length > 1) return false
    for (const key of keys) found.keys.set(keyText(key), key)
    return true
  }

  for (;;) {
    const open = sources.filter((source) => source.keys.length > 0 && !confined.includes(source))
    const next = open.find(isConfined)
    if (next === undefined) {
      found.isConfined &&= open.length === 0
      return confined
    }
    confined.push(next)
  }
}
