/**
 * A query of any shape runs in one database if each sharded table in it is confined to the same shard key: by a condition of its
 * own, or by a join or correlation with a table that is.
 *
 *     SELECT * FROM users u WHERE u.id = 7 AND EXISTS (SELECT 1 FROM orders o WHERE o.user_id = u.id)
 *
 * Here `u` is confined to the key 7 by its own condition, and `o` by its correlation with `u`. A table is *confined* if only its
 * rows of that key can affect the result. The walk goes from the outermost query inwards, so a subquery can rely on the tables
 * that enclose it, but not the reverse. The same walk replaces each logical table by its physical tables.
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

/** What the walk has collected from all queries so far. */
interface Findings {
  /** The keys that conditions name, by `keyText`. A second one makes the route fail. */
  readonly keys: Map<string, CanonicalKey>
  readonly starred: string[]
  /** The tables with table shards. */
  readonly split: string[]
  /** Becomes false for good at the first sharded table that cannot be confined. */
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

/**
 * A subquery or function after FROM counts as a table without a shard key. `visit` checks the tables of a subquery separately.
 */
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
    // A common table expression that hides another name would make its references ambiguous here. Any other counts as a table
    // without a shard key, and its body is visited like a subquery.
    if (tables.has(table) || router.set.tables.has(table)) found.isConfined = false
    else tables.set(table, [])
  }
  const context = { ...outer, tables }
  const nodes = [...(query.from?.froms ?? []), ...(query.joins ?? []).map(({ table }) => table)]
  const sources = nodes.map((node) => sourceOf(node, tables))
  // An alias of this query hides the same alias of an enclosing one. Some engines ignore its case.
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
    // `own` is the position of the join that adds the source, and negative for a table after FROM. An outer join keeps all rows
    // of its preserved side, so its ON cannot confine them. That leaves WHERE, the source's own join if it is inner or left, and
    // each later join that is inner or right.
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

  // A table that has been confined can confine others, in any order of the joins, so this repeats until no table is added.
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
