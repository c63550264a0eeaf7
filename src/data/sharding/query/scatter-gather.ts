/**
 * Scatter-gather runs a query on the shards that it needs. A result counts only if its shard held the same buckets throughout
 * the query; otherwise the query runs again. A move therefore neither hides nor duplicates a row.
 */
import type { SelectQueryNode, ValueNode } from 'kysely'
import { DeadlineExceededError, isHoldfastError, LimitExceededError } from '../../../errors.ts'
import { textOf } from '../../../primitives/join/runner.ts'
import type { QueryResult, Row, Statement } from '../dialects.ts'
import { selectHead } from '../ownership.ts'
import type { Router, ShardView } from '../router.ts'
import type { Steps } from '../shard.ts'
import { canonicalKey } from '../shard-key.ts'
import type { Builder } from './builder.ts'
import { requireMergeable } from './mergeable.ts'
import { type QueryCatalog, resolveNames } from './names.ts'
import { andWhere, type PhysicalPlan, planPhysical, type Rewrite } from './physical.ts'
import { catalogOf } from './query-catalog.ts'
import { type Route, routeQuery } from './route.ts'
import { type Split, splitQuery } from './split.ts'
import { type Node, raw } from './tree.ts'
import { planUnmatched } from './unmatched.ts'

export type Query = (
  build: (tables: never) => unknown,
  signal?: AbortSignal,
) => Promise<readonly Row[]>

interface Attempt {
  readonly route: Route
  readonly plan: PhysicalPlan
  readonly signal: AbortSignal | undefined
  readonly isRepeat: boolean
  /** Set when the attempt first needs it. */
  catalog?: QueryCatalog
}

export function createScatterGather(router: Router, builder: Builder): Query {
  const { name, logicalTables, broadcast, shards, rowsMax, timeoutMs, node } = router.set
  const tables = new Map([...logicalTables, ...broadcast.map((table) => [table, []] as const)])
  const isPostgres = [...shards.values()][0]?.dialect.name === 'postgres'
  const { clock } = node.runtime
  const bucketOf = (key: unknown): number => router.bucketOf(canonicalKey(key, router.kinds))

  async function getCatalog(attempt: Attempt): Promise<QueryCatalog> {
    attempt.catalog ??= await catalogOf(router).get()
    return attempt.catalog
  }

  /** Runs the queries in one snapshot. Returns `undefined` if the view was stale. */
  async function queryShard(
    view: ShardView,
    queries: readonly SelectQueryNode[],
    { signal, isRepeat }: Attempt,
    columns?: Split['columns'],
  ): Promise<readonly QueryResult[] | undefined> {
    const statements = queries.map((query) => ({ ...builder.compile(query), ...columns }))
    // A snapshot costs more, but it lets a query finish even if it takes longer than the time between two moves.
    if (isRepeat || statements.length > 1)
      return view.shard.read(runAtVersion(view, statements, rowsMax), signal)
    const results = [await view.shard.run(statements[0] as Statement, signal)]
    const confirmed = router.confirm(view)
    return confirmed === true || (await confirmed) ? results : undefined
  }

  /** Returns the results of each view, or `undefined` if one was stale. */
  async function queryShards(
    views: readonly ShardView[],
    queriesFor: (view: ShardView, at: number) => readonly SelectQueryNode[],
    attempt: Attempt,
    columns?: Split['columns'],
  ): Promise<(readonly QueryResult[])[] | undefined> {
    const all = await Promise.all(
      views.map((view, at) => queryShard(view, queriesFor(view, at), attempt, columns)),
    )
    if (!all.every((results) => results !== undefined)) return undefined
    if (all.every((results) => rowCount(results) <= rowsMax)) return all
    throw new LimitExceededError(
      `a shard of "${name}" has more than ${rowsMax} rows or groups to merge; narrow the query, or raise rowsMax`,
    )
  }

  async function gather(
    views: readonly ShardView[],
    branches: readonly Rewrite[],
    attempt: Attempt,
  ): Promise<readonly Row[] | undefined> {
    const { route, plan, signal } = attempt
    const { shard } = views[
      Math.floor(node.runtime.random.fraction('shards') * views.length)
    ] as ShardView
    const { dialect } = shard
    const catalog = await getCatalog(attempt)
    const outer = route.keys?.length || views.length === 1 ? undefined : outerAnchor(route)
    const split = splitQuery(
      { ...route, query: (branches[0] as Rewrite)(route.query) },
      resolveNames(route, catalog),
      {
        dialect: dialect.name,
        end: requireMergeable(route, rowsMax),
        rowsMax,
        keepsKeysTogether: !outer && (branches.length === 1 || plan.keepsKeysTogether),
      },
    )
    let assigned: readonly Rewrite[] = []
    if (outer) {
      const { probe, assign } = planUnmatched(route, outer, catalog, { dialect, rowsMax })
      const probes = (view: ShardView) =>
        branches.map((branch) => probe(branch(restrictToHeld(view, route))))
      const matches = await queryShards(views, probes, attempt)
      if (matches === undefined) return undefined
      assigned = assign(matches.map((all) => all.flatMap(({ rows }) => rows.map(idOf))))
    }
    function partials(view: ShardView, at: number): SelectQueryNode[] {
      const held = restrictToHeld(view, route)
      const { from, joins, where } = assigned[at]?.(held) ?? held
      const partial = { ...split.partial, from, joins, where } as SelectQueryNode
      return branches.map((branch) => branch(partial))
    }
    const results = await queryShards(views, partials, attempt, split.columns)
    if (results === undefined) return undefined
    const final = split.final(results.flat())
    return final.finish((await shard.run(builder.compile(final.query), signal)).rows)
  }

  /** Returns `undefined` if a view was stale. */
  async function execute(views: readonly ShardView[], attempt: Attempt) {
    const { route, plan } = attempt
    try {
      if (plan.branches) return await gather(views, plan.branches, attempt)
    } catch (error) {
      if (!isBeyondMerge(error)) throw error
    }
    const view = views[0] as ShardView
    const union = plan.union(plan.hasUnion ? await getCatalog(attempt) : undefined)
    if (views.length > 1) return gather(views, [union], attempt)
    return (await queryShard(view, [union(restrictToHeld(view, route))], attempt))?.[0]?.rows
  }

  /** A rejected query runs again if the tables have other columns than it assumed. */
  async function executeWithCurrentColumns(
    views: readonly ShardView[],
    attempt: Attempt,
  ): Promise<readonly Row[] | undefined> {
    try {
      return await execute(views, attempt)
    } catch (error) {
      const { catalog: assumed } = attempt
      if (!assumed || !isHoldfastError(error) || error.code !== 'invalid-argument') throw error
      const queried = views.map((view) => ({
        view,
        use: <Result>(work: (tx: unknown) => Promise<Result>) => view.shard.use(work, {}),
      }))
      const catalog = await catalogOf(router).current(queried, 0)
      if (assumed === catalog) throw error
      return executeWithCurrentColumns(views, { ...attempt, catalog })
    }
  }

  function bucketsOf({ anchor, keys }: Route): readonly number[] {
    if (anchor === undefined) return router.allBuckets().slice(0, 1)
    return keys?.length ? keys.map(bucketOf) : router.allBuckets()
  }

  async function runQuery(tree: Node, signal: AbortSignal | undefined): Promise<readonly Row[]> {
    const route = routeQuery(tree, tables)
    if (route.keys?.length !== 1) requireMergeable(route, rowsMax)
    const plan = planPhysical(route, router, isPostgres)
    const untilMs = clock.monotonicMs() + timeoutMs
    for (let isRepeat = false; !isRepeat || clock.monotonicMs() < untilMs; isRepeat = true) {
      const buckets = bucketsOf(route)
      try {
        const views =
          (!isRepeat && router.cachedViews(buckets)) || (await router.locate(buckets, signal))
        const rows = await executeWithCurrentColumns(views, { route, plan, signal, isRepeat })
        if (rows !== undefined) return rows
      } catch (error) {
        const mayBeRetired =
          isHoldfastError(error) && !['cancelled', 'limit-exceeded'].includes(error.code)
        if (!mayBeRetired || !(await router.reload(error))) throw error
      }
    }
    throw new DeadlineExceededError(
      'not-applied',
      `buckets of "${name}" kept moving for ${timeoutMs} ms`,
    )
  }

  return (build, signal) => builder.run(build, (tree) => runQuery(tree, signal))
}

const idOf = ({ id }: Row): string => textOf(id)
const rowCount = (results: readonly QueryResult[]): number =>
  results.reduce((count, { rows }) => count + rows.length, 0)

/** The branches cannot be merged, or have too many rows. A union leaves that work to the database. */
const isBeyondMerge = (error: unknown): boolean =>
  isHoldfastError(error) &&
  error.cause === undefined &&
  ['invalid-argument', 'limit-exceeded'].includes(error.code)

/** It stops after the statement that exceeds `rowsMax`. */
function* runAtVersion(
  { shard, version }: ShardView,
  statements: readonly Statement[],
  rowsMax: number,
): Steps<QueryResult[] | undefined> {
  const { rows } = yield selectHead(shard)
  if (Number(rows[0]?.version) !== version) return undefined
  const results: QueryResult[] = []
  for (const statement of statements)
    if (rowCount(results) <= rowsMax) results.push(yield statement)
  return results
}

/** The first sharded table, if it is on the right of a left join. */
function outerAnchor({ query, sources, anchor }: Route): Route['anchor'] {
  const join = anchor && query.joins?.[sources.indexOf(anchor) - 1]
  return join?.joinType === 'LeftJoin' ? anchor : undefined
}

/** The query, without the rows of buckets that have not arrived yet, or have left. */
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
  const joins = (query.joins ?? []).map((join, at) => {
    const on = { kind: 'OnNode', on: raw`(${join.on?.on ?? '1 = 1'}) and ${isHeld}` } as const
    return sources[at + 1] === anchor ? { ...join, on } : join
  })
  return { ...query, joins }
}
