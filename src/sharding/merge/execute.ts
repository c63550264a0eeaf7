/**
 * Runs a query of several shard keys for the pool, with the merger of `query()`.
 */

import type { ReadRoute, ShardAccess } from '../pool/types.ts'
import { isBeyondMerge, pickTarget } from '../query/merging/gather.ts'
import { type QueryCatalog, withCatalog } from '../query/query-catalog.ts'
import { raw } from '../query/tree.ts'
import type { SqlRequest, SqlResult } from '../sql/pool/types.ts'
import type { ParsedStatement, Query } from '../sql/syntax/tree.ts'
import { resolveClauses } from './clauses.ts'
import { clockReplacements, repeatedParameterTypes } from './constants.ts'
import { keepsRowsApart } from './locality.ts'
import { byDatabase } from './partitions.ts'
import { planMerge, type Step } from './plan.ts'
import { spanNode } from './printer.ts'
import { fieldsOf, mergeResult, send } from './result.ts'
import { resolveScopes, type Scopes } from './scopes.ts'
import { planBranches, type Run, shapeEdits, splitStep } from './step.ts'
import { findMatches, pinKeys, stageRows } from './subqueries.ts'

const resolved = new WeakMap<Query, Scopes>()

export function scopesOf(tree: Query, catalog: QueryCatalog, isPostgres: boolean): Scopes {
  if (resolved.get(tree)?.catalog !== catalog)
    resolved.set(tree, resolveScopes(tree, catalog, isPostgres))
  return resolved.get(tree) as Scopes
}

const starredTables = ({ results }: Scopes): string[] =>
  [...results.values()]
    .flat()
    .flatMap(({ item, binding }) => (!item && binding?.relation.table) || [])

export function executeMerged(
  access: ShardAccess,
  statement: ParsedStatement<Query>,
  request: SqlRequest,
  given: ReadRoute,
): Promise<SqlResult> {
  const { router } = access
  const { tree } = statement
  const { values } = request
  return access.read(given.scope, (targets) => {
    const merger = pickTarget({ set: router.set, targets })
    const { dialect } = merger.view.shard
    const isPostgres = dialect.name === 'postgres'
    const starred = starredTables(scopesOf(tree, given.catalog, isPostgres))
    return withCatalog(router, targets, starred, async (catalog) => {
      const route = catalog === given.catalog ? given : given.withCatalog(catalog)
      const scopes = scopesOf(tree, catalog, isPostgres)
      const { partitions, steps } = planMerge(
        tree,
        values,
        scopes,
        byDatabase(router, catalog, route),
      )
      // Each step sees only the subqueries that were staged before it.
      const staged = new Set<Query>()
      const replacements: Run['replacements'][number][] = []
      let run: Run = {
        access,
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
        const node = await { rows: stageRows, keys: pinKeys, matches: findMatches }[goal](run, step)
        replacements.push({ start: select.start, end: select.end, node })
        if (goal !== 'keys') staged.add(select)
      }
      return send(run, merger, wholeText(run), shapeEdits(run))
    })
  })
}

const wholeText = ({ statement }: Run) => spanNode({ start: 0, end: statement.text.length })

async function runResult(run: Run, step: Step): Promise<SqlResult> {
  const { select, outerJoin } = step
  const hasBranches = planBranches(run, step) !== undefined
  // MariaDB sorts by GROUP BY if there is no ORDER BY. MySQL allows any order.
  const sortsGroups =
    run.dialect.name === 'mysql' && !!select.groups[0] && !select.order[0] && !select.distinct
  function merge(): Promise<SqlResult> {
    const clauses = resolveClauses(run, run.partitions, select)
    const order = clauses.groups
      .slice(0, select.groups.length)
      .map((orderBy) => ({ kind: 'OrderByItemNode', orderBy }) as const)
    return mergeResult(run, step, sortsGroups ? { ...clauses, order } : clauses)
  }
  if (select.order.length === 0 && !outerJoin && keepsRowsApart(run.partitions, select)) {
    try {
      if (hasBranches || sortsGroups) return await merge()
    } catch (error) {
      if (!isBeyondMerge(error)) throw error
    }
    return (await concatenate(run, step)) ?? merge()
  }
  if (run.targets.length > 1 || hasBranches) return merge()
  // What cannot be merged is refused even if its keys happen to be in one database.
  splitStep(run, step, resolveClauses(run, run.partitions, select))
  return send(run, run.merger, wholeText(run))
}

/** Returns `undefined` if the databases differ in their columns, as during a migration. */
async function concatenate(
  run: Run,
  { select: { limit, offset }, page }: Step,
): Promise<SqlResult | undefined> {
  const { client } = run.access
  const replacements = [...run.replacements]
  if (offset && page.start > 0) {
    replacements.push({ ...offset, node: raw`0` })
    if (limit && Number.isFinite(page.end))
      replacements.push({ ...limit, node: raw` ${String(page.end)} ` })
  }
  const results = await Promise.all(
    run.targets.map((target) => send({ ...run, replacements }, target, wholeText(run))),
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
