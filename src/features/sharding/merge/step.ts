/**
 * One step of a plan: splits its SELECT, gathers the partial rows, and returns the final query over them.
 *
 *     SELECT status, avg(cents) FROM orders GROUP BY status
 *       → SELECT status, sum(cents), count(cents) FROM orders GROUP BY 1, in each database
 *       → SELECT status, sum(sums) / sum(counts) FROM (their rows) GROUP BY status, in one of them
 */
import type { SelectQueryNode } from 'kysely'
import type { QueryResult } from '../database/dialects.ts'
import type { Caller } from '../database/mariadb-literals.ts'
import type { Router, ShardView } from '../map/router.ts'
import type { ReadRoute, ReadTarget, ShardAccess } from '../pool/types.ts'
import { gather, isBeyondMerge, type Scatter } from '../query/merging/gather.ts'
import type { FinalQuery } from '../query/merging/select.ts'
import { type Split, splitQuery } from '../query/merging/split.ts'
import { planUnmatched, type UnmatchedPlan } from '../query/merging/unmatched.ts'
import { joinNodes } from '../query/physical.ts'
import { type Node, raw } from '../query/tree.ts'
import type { SqlRequest } from '../sql/pool/types.ts'
import type { Edit, Query, Select, TableReference } from '../sql/syntax/tree.ts'
import { descendants } from '../sql/syntax/walk.ts'
import type { Clauses } from './clauses.ts'
import { anchorOf, findObstacle, keepsRowsApart, windowsOf } from './locality.ts'
import { byTable, isPartitioned, locates, type Partitions, tablesIn } from './partitions.ts'
import { leftmost, refusal, type Step, tableBehind } from './plan.ts'
import { print, type Source, spanNode } from './printer.ts'
import { isInside, relationsOf } from './scopes.ts'

/** All that the SQL of a step depends on. */
export interface Draft extends Source {
  readonly router: Router
  readonly route: ReadRoute
  readonly partitions: Partitions
}

export interface Run extends Draft {
  readonly access: ShardAccess
  readonly request: SqlRequest
  readonly targets: readonly ReadTarget[]
  /** Runs the final queries. */
  readonly merger: ReadTarget
}

export interface Gathered {
  readonly split: Split
  readonly results: readonly QueryResult[]
  readonly final: FinalQuery
}

type Choice = ReadonlyMap<TableReference, string>

export const callerOf = ({ request, replacements }: Run): Caller => ({
  options: request.options,
  isPrepared: request.isPrepared,
  isOneOff: replacements.length > 0,
})

/** Any one physical table gives the types. */
export const shapeEdits = ({ route, merger }: Run): readonly Edit[] =>
  route.edits(
    merger.view,
    new Map([...route.tables].map(([table, { names }]) => [table, names[0] ?? ''])),
  )

interface Branches {
  readonly partitions: Partitions
  readonly choices: readonly Choice[]
}

/** A union turns an ENUM into text. Routing refuses the orders that this does not restore. */
function withEnumPositions({ route }: Draft, clauses: Clauses): Clauses {
  const order = clauses.order.map((item) => {
    let column = clauses.bindingOf(item.orderBy)
    while (column?.source) column = column.source
    const table = column?.relation.item as TableReference
    const labels = /^enum\('(.*)'\)$/.exec(column?.type ?? '')?.[1]?.split("','")
    if (!labels || !route.tables.get(table)?.names[1]) return item
    const values = labels.map((value) => ({ kind: 'ValueNode', value }) as const)
    return { ...item, orderBy: raw`field(lower(${item.orderBy}), ${joinNodes(values, ', ')})` }
  })
  return { ...clauses, order }
}

/** MySQL materializes a union and changes its types, so each physical table gets a query of its own where that is proved right. */
export function planBranches(run: Draft, { select, outerJoin }: Step): Branches | undefined {
  const { route, router } = run
  if (run.dialect.name !== 'mysql' || outerJoin) return undefined
  const partitions = { ...run.partitions, ...byTable(router, route) }
  const anchor = anchorOf(partitions, select)
  if (!anchor || findObstacle(partitions, select, [anchor])) return undefined
  if (windowsOf(select)[0] && !keepsRowsApart(partitions, select)) return undefined
  const tables = tablesIn(partitions, select)
  const namesOf = ({ name }: TableReference) => router.set.tableShards.get(name.name)?.names ?? []
  const indexes = tablesIn(partitions, anchor.item).flatMap(
    (table) => route.tables.get(table)?.names.map((name) => namesOf(table).indexOf(name)) ?? [],
  )
  const choices = [...new Set(indexes)].map(
    (at): Choice => new Map(tables.map((table) => [table, namesOf(table)[at] ?? ''])),
  )
  return { partitions, choices }
}

/** The WITH clause that the SELECT needs when it runs alone. */
function withOf({ statement, partitions }: Draft, select: Select): Query['with'] {
  const outside = descendants(select)
    .flatMap((node) => partitions.scopes.relations.get(node)?.body ?? [])
    .filter((body) => !isInside(body, select))
  if (outside.length === 0) return select.with
  const top = (statement.tree as Query).with
  const earlier =
    top?.tables.filter(({ body }) => body.end < select.start).map(({ body }) => body) ?? []
  if (!top || select.with || !outside.every((body) => earlier.includes(body)))
    throw refusal(
      'a subquery to merge that uses a nested WITH',
      'Move the WITH to the start of the statement',
    )
  return { ...top, end: top.tables[earlier.length - 1]?.end ?? top.end }
}

export function standalone(run: Draft, select: Select): Node {
  const common = withOf(run, select)
  return raw`${common && !select.with ? spanNode(common) : ''} ${spanNode(select)}`
}

export function splitStep(run: Draft, step: Step, clauses: Clauses, tables?: Partitions): Split {
  const { select, page, goal } = step
  const { from, where, distinct } = select
  const common = withOf(run, select)
  const query = {
    with: common && spanNode(common),
    distinctOn: clauses.distinctOn,
    frontModifiers: distinct === true ? [{ modifier: 'Distinct' }] : undefined,
    from: from && { froms: [spanNode(from)] },
    where: where && { where: spanNode(where) },
  }
  return splitQuery(query as unknown as SelectQueryNode, clauses, {
    dialect: run.dialect.name,
    page,
    rowsMax: run.router.set.rowsMax,
    isJoined: relationsOf(run.partitions.scopes, select).length > 1,
    isSubquery: goal !== 'result',
    isLocal: (nodes, ignoresNulls) =>
      [run.partitions, ...(tables ? [tables] : [])].every((level) =>
        locates(level, nodes.map(clauses.bindingOf), ignoresNulls),
      ),
  })
}

function planOuterJoin(run: Draft, { select, outerJoin }: Step): UnmatchedPlan | undefined {
  if (!outerJoin?.on || !select.from) return undefined
  const { scopes } = run.partitions
  const { logicalTables, rowsMax } = run.router.set
  const sources = relationsOf(scopes, select).map((relation) => ({
    ...relation,
    table: tableBehind(scopes, relation),
    keys: logicalTables.get(relation.table) ?? [],
  }))
  const anchor = sources.find(
    ({ item }) => item === leftmost(outerJoin.right),
  ) as (typeof sources)[number]
  const { probe, assign } = planUnmatched(sources, anchor, scopes.catalog, {
    dialect: run.dialect,
    rowsMax,
  })
  const from = {
    kind: 'FromNode',
    froms: [spanNode({ start: select.from.start, end: outerJoin.on.end })],
  } as const
  return {
    assign,
    probe: (query) => Object.assign(probe({ ...query, from }), { with: query.with }),
  }
}

export interface Scattering {
  readonly split: Split
  readonly scatter: Omit<Scatter, 'targets'>
  readonly unmatched: UnmatchedPlan | undefined
}

/** The split of a step, and the queries of each database. */
export function planScatter(
  run: Draft,
  step: Step,
  clauses: Clauses,
  branches?: Branches,
): Scattering {
  const { route } = run
  const sortable = branches ? clauses : withEnumPositions(run, clauses)
  const edited = (view: ShardView, choice: Choice) => (query: SelectQueryNode) => ({
    ...query,
    edits: route.edits(view, choice),
  })
  const scatter: Omit<Scatter, 'targets'> = {
    set: run.router.set,
    branchesOf: (view) =>
      branches?.choices.map((choice) => edited(view, choice)) ?? [(query) => query],
    compile: (query, view) => print(run, query, branches ? [] : route.edits(view)),
  }
  const split = splitStep(run, step, sortable, branches?.partitions)
  return { split, scatter, unmatched: planOuterJoin(run, step) }
}

export async function gatherStep(run: Run, step: Step, clauses: Clauses): Promise<Gathered> {
  async function attempt(branches?: Branches): Promise<Gathered> {
    const { split, scatter, unmatched } = planScatter(run, step, clauses, branches)
    const targets = isPartitioned(run.partitions, step.select) ? run.targets : [run.merger]
    const compile: Scatter['compile'] = (query, view) => ({
      ...scatter.compile(query, view),
      caller: callerOf(run),
    })
    const results = await gather({ ...scatter, targets, compile }, split, unmatched)
    const final = split.final(results, (query) => ({ ...query, edits: shapeEdits(run) }))
    return { split, results, final }
  }

  const branches = planBranches(run, step)
  try {
    if (branches) return await attempt(branches)
  } catch (error) {
    if (!isBeyondMerge(error)) throw error
  }
  return attempt()
}
