/**
 * Scatter-gather runs a query of Kysely on the shards that it needs, and merges their rows.
 *
 * `runQuery` tries three routes, from the cheapest:
 *
 * 1. Joins on the shard key, which need no catalog.
 * 2. Joins along foreign keys, which the catalog lists.
 * 3. A query of any shape, such as one with subqueries, if all its tables are confined to one shard key (`one-key.ts`).
 *
 * On the first two routes, a query of one key and one physical table for each source runs whole. So does a query whose keys are
 * all in one database, unless its table shards get a query each. Otherwise `merge` splits it into a partial query for each
 * database and a final query over their rows (`merging/split.ts`).
 *
 * The *anchor* is the first sharded table of a query. A *target* is a database to read. A *branch* is the query for one choice of
 * physical tables, and the *union* is the alternative that reads them all at once (`physical.ts`).
 */
import type { SelectQueryNode, ValueNode } from 'kysely'
import { outcomeOf } from '../../../core/errors/errors.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import type { Row } from '../database/dialects.ts'
import type { Shard } from '../database/shard.ts'
import type { Router, ShardView } from '../map/router.ts'
import { canonicalKey, dependsOnCollation } from '../map/shard-key.ts'
import type { ReadScope, ReadTarget } from '../pool/types.ts'
import { readShards } from '../reads/read-shards.ts'
import type { Builder } from './builder.ts'
import { requireMergeable } from './mergeable.ts'
import {
  gather,
  isBeyondMerge,
  pickTarget,
  queryShards,
  runOne,
  type Scatter,
} from './merging/gather.ts'
import { select } from './merging/select.ts'
import { splitQuery } from './merging/split.ts'
import { planUnmatched } from './merging/unmatched.ts'
import { type ResolvedQuery, resolveNames } from './names.ts'
import { routeOneKey } from './one-key.ts'
import { andWhere, type PhysicalPlan, planPhysical, type Rewrite } from './physical.ts'
import { catalogOf, type QueryCatalog, withCatalog } from './query-catalog.ts'
import { requireNoScores, requireSelfContained } from './raw-sql.ts'
import { isKey, type Route, requireRead, routeQuery } from './route.ts'
import { groupDependents, keyLinks, requireOrderInUnion, starredTables } from './table-keys.ts'
import { findBelow, is, type Node, raw, rewrite } from './tree.ts'

export type Query = (
  build: (tables: never) => unknown,
  signal?: AbortSignal,
) => Promise<readonly Row[]>

interface Attempt {
  readonly router: Router
  readonly builder: Builder
  readonly route: Route
  readonly plan: PhysicalPlan
  readonly targets: readonly ReadTarget[]
  readonly catalog: QueryCatalog
}

export function createScatterGather(router: Router, builder: Builder): Query {
  const { logicalTables, broadcast, shards } = router.set
  const tables = new Map([...logicalTables, ...broadcast.map((table) => [table, []] as const)])
  const dialect = ([...shards.values()][0] as Shard).dialect.name
  const runWhole = async ([target]: readonly ReadTarget[], query: SelectQueryNode) =>
    (await runOne(target as ReadTarget, builder.compile(query))).rows

  function scopeOf({ anchor, keys }: Route): ReadScope {
    if (anchor === undefined) return 'any'
    return keys?.map((key) => canonicalKey(key, router.kinds)) ?? 'all'
  }

  function runRoute(route: Route, signal: AbortSignal | undefined): Promise<readonly Row[]> {
    // Under a collation such a value can equal keys with other spellings, which can be in any shard.
    if (route.keys?.some((key) => dependsOnCollation(key, router.kinds)))
      return runRoute({ ...route, keys: undefined }, signal)
    const plan = planPhysical(route, router, dialect === 'postgres')
    if (dialect === 'mysql' && (plan.hasUnion || spansKeys(route))) requireNoScores(route.query)
    return readShards(router, { signal })(scopeOf(route), (targets) => {
      if (!plan.hasUnion && !spansKeys(route)) return runWhole(targets, plan.first(route.query))
      return withCatalog(router, targets, starredTables(route.query, route.sources), (catalog) =>
        execute({ router, builder, route, plan, targets, catalog }),
      )
    })
  }

  function tryRoute(query: SelectQueryNode, catalog?: QueryCatalog): Route | Error {
    try {
      return routeQuery(query, tables, catalog ? keyLinks(logicalTables, catalog) : [])
    } catch (error) {
      if (outcomeOf(error) !== 'invalid') throw error
      return error as Error
    }
  }

  async function runQuery(query: Node, signal: AbortSignal | undefined): Promise<readonly Row[]> {
    requireRead(query)
    requireSelfContained(query, dialect)
    // Most queries are routed without the catalog.
    const plain = tryRoute(query)
    if (!(plain instanceof Error)) return runRoute(plain, signal)
    const known = await untilAborted(catalogOf(router).get(), signal)
    const route = tryRoute(query, known)
    if (!(route instanceof Error)) return runRoute(route, signal)
    const confine = (catalog: QueryCatalog) => {
      const confined = routeOneKey(query, { router, tables, catalog })
      // `route` is the error that says why the query cannot be scattered.
      if (confined === undefined) throw route
      return confined
    }
    const { keys, starred } = confine(known)
    return readShards(router, { signal })(keys, (targets) =>
      withCatalog(router, targets, starred, (catalog) => runWhole(targets, confine(catalog).query)),
    )
  }

  return (build, signal) => builder.run(build, (tree) => runQuery(tree, signal))
}

const spansKeys = ({ anchor, keys }: Route): boolean =>
  !!anchor && (keys === undefined || keys.length > 1)

async function execute(attempt: Attempt): Promise<readonly Row[]> {
  const { route, plan, targets, catalog, builder } = attempt
  // A query for each physical table is preferred. A union of them can answer more.
  try {
    if (plan.branches) return await merge(attempt, plan.branches)
  } catch (error) {
    if (!isBeyondMerge(error)) throw error
  }
  const union = plan.union(catalog)
  const split = route.sources
    .map(({ table }) => table)
    .filter((table) => attempt.router.set.tableShards.has(table))
  if (plan.hasUnion) requireOrderInUnion(route.query, split, catalog)
  if (targets.length > 1) return merge(attempt, [union])
  // One database has all these keys now. The check still applies, so that the query does not begin to fail after a resharding.
  if (spansKeys(route)) requireMergeable(route, catalog)
  const target = targets[0] as ReadTarget
  const query = plan.hasUnion ? groupDependents(route.query, route.sources, catalog) : route.query
  const held = restrictToHeld(target.view, { ...route, query })
  const { rows } = await runOne(target, builder.compile(union(held)))
  return rows
}

async function merge(attempt: Attempt, branches: readonly Rewrite[]): Promise<readonly Row[]> {
  const { router, route, plan, targets, catalog, builder } = attempt
  const { set } = router
  const { sources, anchor } = route
  const { rowsMax } = set
  const { dialect } = (targets[0] as ReadTarget).view.shard
  const page = requireMergeable(route, catalog)
  // In a left join from a broadcast table to the anchor, each database would return the rows that have no match there, so
  // `planUnmatched` must choose one. That is not needed in a single database, or if WHERE names keys, which rejects those rows.
  const outer = route.keys?.length || targets.length === 1 ? undefined : outerAnchor(route)
  const keepsKeysTogether = branches.length === 1 || plan.keepsKeysTogether
  // Rows with the same shard key are in one partial result, so a group by that key needs no merge. The key of a left-joined table
  // is null for unmatched rows, which can be in any. It therefore counts only where nulls are ignored, as in count(DISTINCT).
  const inner = sources.filter((_, at) => route.query.joins?.[at - 1]?.joinType !== 'LeftJoin')
  const resolved = await withOneClock(resolveNames(route, catalog), targets)
  const split = splitQuery(route.query, resolved, {
    dialect: dialect.name,
    page,
    rowsMax,
    isJoined: sources.length > 1,
    isLocal: (nodes, ignoresNulls) =>
      keepsKeysTogether &&
      !!anchor?.keys.every((_, at) =>
        nodes.some((node) => isKey(node, ignoresNulls ? sources : inner, at)),
      ),
  })
  const scatter: Scatter = {
    set,
    targets,
    compile: builder.compile,
    branchesOf: (view) =>
      branches.map((branch) => (query) => branch(restrictToHeld(view, { ...route, query }))),
  }
  // A query that neither groups, sorts nor removes duplicates can skip the final query. The shards compute its outputs under
  // their own names, and the page is cut here. It is still merged if it needs `planUnmatched`, has several branches on MySQL, or
  // if physical tables differ in the type of a column (`retyped`).
  const isWhole =
    !outer && !route.query.groupBy && (branches.length === 1 || dialect.name === 'sqlite')
  if (split.isConcatenation && isWhole && catalog.retyped.size === 0) {
    const { selections } = select(resolved, {})
    const query = { ...split.partial, selections } as SelectQueryNode
    const results = await queryShards(scatter, (view) =>
      scatter.branchesOf(view).map((branch) => branch(query)),
    )
    return results
      .flat()
      .flatMap(({ rows }) => rows)
      .slice(page.start, page.end)
  }
  const results = await gather(
    scatter,
    split,
    outer && planUnmatched(sources, outer, catalog, { dialect, rowsMax }),
  )
  const final = split.final(results, plan.first)
  if (final.rows) return final.finish(final.rows)
  const { rows } = await runOne(pickTarget(scatter), builder.compile(final.query))
  return final.finish(rows)
}

const isNow = (node: Node): boolean => is(node, 'FunctionNode') && /^now$/i.test(node.func)

/** Each Postgres has its own `now()`, which would set apart the rows that a query sorts or groups by their age. */
async function withOneClock(
  resolved: ResolvedQuery,
  [target, other]: readonly ReadTarget[],
): Promise<ResolvedQuery> {
  if (target?.view.shard.dialect.name !== 'postgres' || !other || !findBelow(resolved, isNow))
    return resolved
  const { rows } = await runOne(target, { text: 'SELECT now()', values: [], literals: ['now'] })
  const time = raw`${String(rows[0]?.now)}`
  const fix = (root: Node) => rewrite(root, (node) => (isNow(node) ? time : undefined))
  return {
    ...resolved,
    outputs: resolved.outputs.map((output) => ({ ...output, node: fix(output.node) })),
    groups: resolved.groups.map(fix),
    having: resolved.having && fix(resolved.having),
    order: resolved.order.map((item) => ({ ...item, orderBy: fix(item.orderBy) })),
  }
}

/** The first sharded table, if it is on the right of a left join. */
function outerAnchor({ query, sources, anchor }: Route): Route['anchor'] {
  const join = anchor && query.joins?.[sources.indexOf(anchor) - 1]
  return join?.joinType === 'LeftJoin' ? anchor : undefined
}

/**
 * The query, without the rows of buckets that have not arrived yet, or have left. During a resharding such rows are in two
 * databases, and would be counted twice. A query of one key needs no filter, because it is sent only to the database that holds
 * that key.
 */
function restrictToHeld(view: ShardView, route: Route): SelectQueryNode {
  const { query, sources, anchor } = route
  const meetsCopies = view.isMoving && route.keys?.length !== 1
  if (!meetsCopies || anchor === undefined) return query
  const { quote, keyText } = view.shard.dialect
  const key = keyText(anchor.keys.map((column) => `${quote(anchor.alias)}.${quote(column)}`))
  const scope: ValueNode = { kind: 'ValueNode', value: view.shard.scope }
  const isHeld = raw`not exists (
    select 1 from holdfast_shard_copied join holdfast_shard_bucket using (scope, bucket)
    where scope = ${scope} and shard_key = ${key} and state in ('arriving', 'left'))`
  if (!outerAnchor(route)) return andWhere(query, isHeld)
  // In WHERE, the filter would drop a left row whose only matches are copies. In ON, that row stays as an unmatched one.
  const joins = (query.joins ?? []).map((join, at) => {
    const on = { kind: 'OnNode', on: raw`(${join.on?.on ?? '1 = 1'}) and ${isHeld}` } as const
    return sources[at + 1] === anchor ? { ...join, on } : join
  })
  return { ...query, joins }
}
