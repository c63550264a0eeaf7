/**
 * From the logical tables of a query to the physical tables of one database, without those that its conditions exclude.
 *
 * There are two plans. One query over a `UNION ALL` of the tables can answer anything, and Postgres plans it well. MySQL
 * materializes a union and changes its types, and SQLite uses no index for the order of most. There each table gets a query
 * of its own, a branch, and their rows are merged like those of several databases.
 */
import type { JoinNode, RawNode, SelectQueryNode } from 'kysely'
import { outcomeOf } from '../../../core/errors/errors.ts'
import type { Shard } from '../database/shard.ts'
import type { Router } from '../map/router.ts'
import { canonicalKey } from '../map/shard-key.ts'
import { type TableShards, tableIndex } from '../map/table-shards.ts'
import type { QueryCatalog } from './logical-catalog.ts'
import { equates, findKeys, type Route, type Source } from './route.ts'
import { type Node, raw, reference } from './tree.ts'

/** A source with table shards. Its `keys` are the table key. */
interface PrunedSource extends Source {
  /** Its position among the sources. */
  readonly at: number
  readonly shardKey: readonly string[]
  readonly shards: TableShards
  /** The tables that can have rows of the result. */
  readonly indexes: readonly number[]
  quote(identifier: string): string
}

/** Rewrites a query that has the sources of the route. */
export type Rewrite = (query: SelectQueryNode) => SelectQueryNode

export interface PhysicalPlan {
  /** Whether a source has several tables. Only then does `union` need the catalog. */
  readonly hasUnion: boolean
  union(catalog: QueryCatalog | undefined): Rewrite
  /** Names one table for each source. */
  readonly first: Rewrite
  /** `undefined` if the union is used instead. */
  readonly branches: readonly Rewrite[] | undefined
  /** Whether all joined rows of one shard key come from one branch. */
  readonly keepsKeysTogether: boolean
}

const branchesMax = 256
const unchanged: PhysicalPlan = {
  hasUnion: false,
  union: () => (query) => query,
  first: (query) => query,
  branches: undefined,
  keepsKeysTogether: true,
}

export function planPhysical(route: Route, router: Router, isPostgres: boolean): PhysicalPlan {
  const pruned = route.sources.flatMap((source, at) => {
    const shards = router.set.tableShards.get(source.table)
    if (shards === undefined) return []
    const keyed = { ...source, keys: shards.keys, shardKey: source.keys, quote: quoteOf(router) }
    return [{ ...keyed, at, shards, indexes: pruneTables(route, keyed, shards, router) }]
  })
  if (pruned.length === 0) return unchanged
  const union: PhysicalPlan['union'] = (catalog) => (query) =>
    pruned.reduce((result, source) => withTable(result, source, unionOf(source, catalog)), query)
  const hasUnion = pruned.some(({ indexes }) => indexes.length > 1)
  return {
    hasUnion,
    union,
    first: (query) =>
      pruned.reduce(
        (result, source) => withTable(result, source, aliasTable(source, source.indexes[0] ?? 0)),
        query,
      ),
    branches: isPostgres || !hasUnion ? undefined : planBranches(route, pruned),
    keepsKeysTogether: pruned.every(
      (source) =>
        source.shards.inShardKey !== undefined &&
        (!isOuter(route.query, source) || findBoundSource(route, source, pruned) !== undefined),
    ),
  }
}

/** The physical tables of a source, as one table. @param route the query whose conditions hold for it. */
export function physicalSource(
  route: Pick<Route, 'query' | 'keys'>,
  source: Source,
  router: Router,
  catalog: QueryCatalog,
): Node | undefined {
  const shards = router.set.tableShards.get(source.table)
  if (shards === undefined) return undefined
  const indexes = pruneTables(route, { ...source, keys: shards.keys }, shards, router)
  return unionOf(
    { ...source, at: 0, shardKey: source.keys, quote: quoteOf(router), shards, indexes },
    catalog,
  )
}

function pruneTables(
  route: Pick<Route, 'query' | 'keys'>,
  source: Source,
  shards: TableShards,
  router: Router,
): number[] {
  const { inShardKey, names, table } = shards
  const keys =
    (inShardKey && route.keys?.map((key) => inShardKey.map((at) => key[at]))) ??
    findKeys(route.query.where?.where, [source])
  if (keys === undefined) return [...names.keys()]
  const kinds = router.tableKinds.get(table) ?? []
  try {
    const indexes = new Set(keys.map((key) => tableIndex(shards, canonicalKey(key, kinds))))
    return indexes.size > 0 ? [...indexes] : [0]
  } catch (error) {
    // The database decides what a value such as 1.5 or null equals.
    if (outcomeOf(error) === 'invalid') return [...names.keys()]
    throw error
  }
}

const joinOf = (query: SelectQueryNode, { at }: PrunedSource): JoinNode | undefined =>
  query.joins?.[at - 1]
const isOuter = (query: SelectQueryNode, source: PrunedSource): boolean =>
  joinOf(query, source)?.joinType === 'LeftJoin'

/** An earlier source whose rows join only those in the table of the same index. */
function findBoundSource(
  { query }: Route,
  source: PrunedSource,
  all: readonly PrunedSource[],
): PrunedSource | undefined {
  const { by, names, keys, inShardKey } = source.shards
  const on = joinOf(query, source)?.on?.on
  return all.find(
    (other) =>
      other.at < source.at &&
      other.shards.by === by &&
      other.shards.names.length === names.length &&
      other.keys.length === keys.length &&
      ((inShardKey !== undefined && String(inShardKey) === String(other.shards.inShardKey)) ||
        keys.every((_, at) => equates(on, [source], [other], at))),
  )
}

function planBranches(route: Route, pruned: readonly PrunedSource[]): Rewrite[] | undefined {
  let choices: ReadonlyMap<PrunedSource, number>[] = [new Map()]
  const free = new Set<PrunedSource>()
  for (const source of pruned) {
    const bound = findBoundSource(route, source, pruned)
    if (bound === undefined) free.add(source)
    choices = choices.flatMap((choice) =>
      source.indexes
        .filter((index) => bound === undefined || index === choice.get(bound))
        .map((index) => new Map([...choice, [source, index]])),
    )
    if (choices.length === 0 || choices.length > branchesMax) return undefined
  }
  return choices.map((choice) => (query) => {
    let result = query
    for (const [source, index] of choice) {
      result = withTable(result, source, aliasTable(source, index))
      if (free.has(source) && isOuter(query, source)) result = unmatchedOnce(result, source, index)
    }
    return result
  })
}

/** In a left join, only the first branch keeps rows without a match, and only those that match in no other table. */
function unmatchedOnce(
  query: SelectQueryNode,
  source: PrunedSource,
  index: number,
): SelectQueryNode {
  const [first, ...others] = source.indexes
  if (others.length === 0) return query
  const isMatched = raw`${reference(source.alias, source.shardKey[0] ?? '')} is not null`
  if (index !== first) return andWhere(query, isMatched)
  const on = joinOf(query, source)?.on?.on ?? '1 = 1'
  const absent = others.map(
    (other) => raw`not exists (select 1 from ${aliasTable(source, other)} where ${on})`,
  )
  return andWhere(query, raw`${isMatched} or ${joinNodes(absent, ' and ')}`)
}

export function andWhere(query: SelectQueryNode, condition: Node): SelectQueryNode {
  const where = raw`(${query.where?.where ?? '1 = 1'}) and (${condition})`
  return { ...query, where: { kind: 'WhereNode', where } }
}

export const joinNodes = (nodes: readonly Node[], separator: string): RawNode => ({
  kind: 'RawNode',
  sqlFragments: ['', ...nodes.slice(1).map(() => separator), ''],
  parameters: nodes,
})

const quoteOf = ({ set }: Router): PrunedSource['quote'] =>
  (set.shards.values().next().value as Shard).dialect.quote
const aliasSql = ({ alias, shards, quote }: PrunedSource, index: number): string =>
  `${quote(shards.names[index] ?? '')} as ${quote(alias)}`
const aliasTable = (source: PrunedSource, index: number): Node => raw([aliasSql(source, index)])

/** A union matches columns by position, and tables that were altered one by one can differ in that. So it names them. */
function unionOf(source: PrunedSource, catalog: QueryCatalog | undefined): Node {
  const { table, alias, indexes, quote } = source
  if (indexes.length === 1) return aliasTable(source, indexes[0] as number)
  const columns = (catalog?.tables.get(table) ?? [])
    .filter(({ name }) => !catalog?.invisible.has(`${table}.${name}`))
    .map(({ name }) => `${quote(alias)}.${quote(name)}`)
  const selects = indexes.map((index) => `select ${columns} from ${aliasSql(source, index)}`)
  return raw([`(${selects.join(' union all ')}) as ${quote(alias)}`])
}

function withTable(query: SelectQueryNode, source: PrunedSource, table: Node): SelectQueryNode {
  if (source.at === 0) return { ...query, from: { kind: 'FromNode', froms: [table] } }
  const joins = (query.joins ?? []).map((join, at) =>
    at === source.at - 1 ? { ...join, table } : join,
  )
  return { ...query, joins }
}
