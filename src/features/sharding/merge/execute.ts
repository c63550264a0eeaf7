/**
 * Runs a query of several shard keys for the pool, with the merger of `query()`.
 */

import type { ReadRoute, ShardAccess } from '../pool/types.ts'
import { isBeyondMerge, pickTarget } from '../query/merging/gather.ts'
import { withCatalog } from '../query/query-catalog.ts'
import { type Node, raw } from '../query/tree.ts'
import type { SqlRequest, SqlResult } from '../sql/pool/types.ts'
import type { ParsedStatement, Query, Select } from '../sql/syntax/tree.ts'
import { type Clauses, resolveClauses } from './clauses.ts'
import { clockReplacements, repeatedParameterTypes } from './constants.ts'
import { keepsRowsApart } from './locality.ts'
import { byDatabase } from './partitions.ts'
import { type MergePlan, planMerge, type Step } from './plan.ts'
import { spanNode } from './printer.ts'
import { fieldsOf, mergeResult, send } from './result.ts'
import type { Scopes } from './scopes.ts'
import { type Draft, planBranches, type Run, shapeEdits, splitStep } from './step.ts'
import { findMatches, pinKeys, stageRows } from './subqueries.ts'

const starredTables = ({ results }: Scopes): string[] =>
  [...results.values()]
    .flat()
    .flatMap(({ item, binding }) => (!item && binding?.relation.table) || [])

const subqueryStages = { rows: stageRows, keys: pinKeys, matches: findMatches }

export function executeMerged(
  access: ShardAccess,
  statement: ParsedStatement<Query>,
  request: SqlRequest,
  given: ReadRoute,
  planned: MergePlan,
): Promise<SqlResult> {
  const { router } = access
  const { tree } = statement
  const { values } = request
  return access.read(given.scope, (targets) => {
    const merger = pickTarget({ set: router.set, targets })
    const { dialect } = merger.view.shard
    const isPostgres = dialect.name === 'postgres'
    const starred = starredTables(planned.partitions.scopes)
    return withCatalog(router, targets, starred, async (catalog) => {
      const route = catalog === given.catalog ? given : given.withCatalog(catalog)
      const { partitions, steps } =
        route === given
          ? planned
          : planMerge(tree, values, route.scopes, byDatabase(router, catalog, route))
      // Each step sees only the subqueries that were staged before it.
      const staged = new Set<Query>()
      const replacements: Run['replacements'][number][] = []
      let run: Run = {
        access,
        router,
        statement,
        request,
        values,
        route,
        targets,
        merger,
        dialect,
        replacements,
        partitions: { ...partitions, staged },
      }
      if (isPostgres) run = { ...run, parameterTypes: await repeatedParameterTypes(run) }
      replacements.push(...(await clockReplacements(run)))
      for (const step of steps) {
        const { select, goal } = step
        if (goal === 'result') return runResult(run, step)
        const node = await subqueryStages[goal](run, step)
        replacements.push({ start: select.start, end: select.end, node })
        if (goal !== 'keys') staged.add(select)
      }
      return send(run, merger, wholeText(run), shapeEdits(run))
    })
  })
}

export const wholeText = ({ statement }: Draft): Node =>
  spanNode({ start: 0, end: statement.text.length })

/** MariaDB sorts by GROUP BY if there is no ORDER BY. MySQL allows any order. */
const sortsGroups = ({ dialect }: Draft, { groups, order, distinct }: Select): boolean =>
  dialect.name === 'mysql' && groups.length > 0 && order.length === 0 && !distinct

/** The methods to get the result, best first. The next one applies if one finds that it cannot serve. */
export function methodsOf(
  run: Draft,
  step: Step,
  databaseCount: number,
): readonly ('merge' | 'concatenate' | 'whole')[] {
  const { select, outerJoin } = step
  const hasBranches = planBranches(run, step) !== undefined
  const canConcatenate =
    select.order.length === 0 && !outerJoin && keepsRowsApart(run.partitions, select)
  if (!canConcatenate) return databaseCount > 1 || hasBranches ? ['merge'] : ['whole']
  // If the concatenation fails too, the last merge reports why the first has failed.
  if (hasBranches || sortsGroups(run, select)) return ['merge', 'concatenate', 'merge']
  return ['concatenate', 'merge']
}

export function resultClauses(run: Draft, { select }: Step): Clauses {
  const clauses = resolveClauses(run, run.partitions, select)
  if (!sortsGroups(run, select)) return clauses
  const order = clauses.groups
    .slice(0, select.groups.length)
    .map((orderBy) => ({ kind: 'OrderByItemNode', orderBy }) as const)
  return { ...clauses, order }
}

/** What cannot be merged is refused even if its keys happen to be in one database. */
export function requireSplittable(run: Draft, step: Step): void {
  splitStep(run, step, resolveClauses(run, run.partitions, step.select))
}

async function runResult(
  run: Run,
  step: Step,
  methods = methodsOf(run, step, run.targets.length),
): Promise<SqlResult> {
  const [method, ...others] = methods
  if (method === 'whole') {
    requireSplittable(run, step)
    return send(run, run.merger, wholeText(run))
  }
  if (method === 'concatenate')
    return (await concatenate(run, step)) ?? runResult(run, step, others)
  try {
    return await mergeResult(run, step, resultClauses(run, step))
  } catch (error) {
    if (others.length === 0 || !isBeyondMerge(error)) throw error
    return runResult(run, step, others)
  }
}

/** For a concatenation, each database gives all rows up to the end of the page. */
export function withoutOffset<Some extends Draft>(run: Some, { select, page }: Step): Some {
  const { limit, offset } = select
  const replacements = [...run.replacements]
  if (offset && page.start > 0) {
    replacements.push({ ...offset, node: raw`0` })
    if (limit && Number.isFinite(page.end))
      replacements.push({ ...limit, node: raw` ${String(page.end)} ` })
  }
  return { ...run, replacements }
}

/** Returns `undefined` if the databases differ in their columns, as during a migration. */
async function concatenate(run: Run, step: Step): Promise<SqlResult | undefined> {
  const { client } = run.access
  const { page } = step
  const unpaged = withoutOffset(run, step)
  const results = await Promise.all(
    run.targets.map((target) => send(unpaged, target, wholeText(run))),
  )
  // Each database has its own numbers for the types that are not built in.
  const shapes = results.map((result) =>
    fieldsOf(result)
      .map(({ name, dataTypeID = 0, columnType }) => [
        name,
        Math.min(dataTypeID, 16_384),
        columnType,
      ])
      .join(),
  )
  if (new Set(shapes).size > 1) return undefined
  const all = client.combine(results)
  return client.withRows(all, client.rowsOf(all).slice(page.start, page.end))
}
