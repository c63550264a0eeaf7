/**
 * Shows the route of a statement: as data for `shards().explain()`, and as a result set for EXPLAIN.
 *
 *     EXPLAIN SELECT * FROM orders WHERE user_id = 7
 *       → the same statement, in the database of 7
 *     EXPLAIN SELECT count(*) FROM orders
 *       → EXPLAIN of the partial query in each database, below the steps of the merge
 */

import { textOf } from '../../../../core/sql/join/runner.ts'
import type { ReadTarget, WriteTarget } from '../../pool/types.ts'
import type { SqlRequest, SqlResult } from '../../sql/pool/types.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import type { ExplainClause } from '../../sql/syntax/tree.ts'
import { type RoutedCall, runWithoutRows } from '../call.ts'
import { checkUnsharded, executeRoute } from '../execute.ts'
import type { Route } from '../route.ts'
import type { Schema } from '../schema.ts'
import { completeRoute, runCheck } from '../writes/execute.ts'
import { checkNewRows } from '../writes/new-rows.ts'
import { describeRoute, scopeOf } from './describe.ts'
import type { PlannedStatement, StatementPlan } from './types.ts'

export interface Explain extends ExplainClause {
  /** The text before the statement. */
  readonly prefix: string
}

const isFenced = ({ plan }: RoutedCall): boolean => plan.targets.size > 0 || plan.locking.length > 0

/** Also makes the checks that read only the schema, so that it throws their refusals. */
async function withPlan<Result>(
  call: RoutedCall,
  route: Route,
  work: (plan: StatementPlan, targets: readonly ReadTarget[]) => Promise<Result>,
): Promise<Result> {
  const { access } = call
  if (route.kind === 'unsharded') await checkUnsharded(call)
  if (route.kind === 'compute keys' || route.kind === 'select rows')
    await checkNewRows(call, route.insert, [])
  for (const check of 'checks' in route ? route.checks : [])
    if (check.kind === 'new rows') await runCheck(call, check)
  function describe(targets: readonly ReadTarget[]): Promise<Result> {
    const views = targets.map(({ view }) => view)
    return work(describeRoute(call, route, views, access.isAtomic), targets)
  }
  const scope = scopeOf(route)
  if (scope === undefined) return describe([])
  return (isFenced(call) ? access.readPrimary : access.read)(scope, describe)
}

export const explainRoute = (call: RoutedCall, route: Route): Promise<StatementPlan> =>
  withPlan(call, route, async (plan, targets) => {
    // A target finds out that its buckets have moved only when it is used.
    await Promise.all(targets.map((target) => target.use(async () => {})))
    return plan
  })

export async function executeExplain(
  call: RoutedCall,
  route: Route,
  explain: Explain,
): Promise<SqlResult> {
  const { access, request } = call
  const { client } = access
  const prefixed = (own: SqlRequest): SqlRequest => ({ ...own, text: explain.prefix + own.text })
  if (route.kind === 'unsharded' && !explain.isAnalyze) {
    await checkUnsharded(call)
    return access.unsharded(prefixed(route.request), false)
  }
  if (route.kind === 'unsharded' || route.kind === 'tableless' || route.kind === 'sequence')
    return executeRoute(call, { ...route, request: prefixed(route.request) })
  if (explain.isAnalyze && isFenced(call)) return analyzeWrite(call, route, prefixed)

  function send(
    targets: readonly ReadTarget[],
    planned: PlannedStatement,
    base: Partial<SqlRequest>,
  ) {
    const { database, sql: text, values } = planned
    const target = targets.find(({ view }) => view.shard.name === database) as ReadTarget
    return target.use((connection) => client.send(connection, prefixed({ ...base, text, values })))
  }
  const answer = await withPlan(call, route, async (plan, targets) => {
    const statements = plan.steps.flatMap((step) => step.statements)
    const [only] = statements
    const isWhole = plan.kind !== 'merge' && plan.keys !== 'unknown' && plan.keys.length <= 1
    if (only && isWhole && statements.length === 1)
      return { result: await send(targets, only, request) }
    const plans: DatabasePlans = new Map()
    for (const statement of statements.filter(({ isIncomplete }) => !isIncomplete)) {
      const result = await send(targets, statement, { isPrepared: request.isPrepared })
      plans.set(statement, client.rowsOf(result))
    }
    return { report: reportSql(call.plan.schema, plan, plans, explain.format) }
  })
  // A database returns the report, so that it has the caller's row mode and type parsers.
  return answer.result ?? access.tableless({ ...request, ...answer.report })
}

/** ANALYZE executes the statement, so it gets the checks and the fence of the write. */
async function analyzeWrite(
  call: RoutedCall,
  planned: Route,
  prefixed: (request: SqlRequest) => SqlRequest,
): Promise<SqlResult> {
  const { access } = call
  const lacksKeys = planned.kind === 'find keys' || planned.kind === 'compute keys'
  const route = lacksKeys ? await completeRoute(call, planned) : planned
  if (route.kind !== 'write')
    throw unsupportedSql(
      'EXPLAIN ANALYZE executes the statement, and can do that only for a write or lock under one shard key and table key',
      'Leave out ANALYZE, or name those keys',
    )
  for (const check of route.checks) await runCheck(call, check)
  const request = prefixed(route.request)
  if (route.keys.length === 0) return runWithoutRows(access, request)
  return access.write(route.keys, ([target]) => (target as WriteTarget).send(request))
}

/** The rows of each statement's EXPLAIN. */
type DatabasePlans = Map<PlannedStatement, readonly unknown[]>

/** MySQL's traditional format is a table, and all others have one column. */
function rowLines(row: unknown): string[] {
  const cells = Object.entries(row as object)
  if (cells.length === 1) return textOf(cells[0]?.[1]).trimEnd().split('\n')
  const given = cells.filter(([, value]) => value !== null)
  return [given.map(([name, value]) => `${name}=${textOf(value)}`).join(' ')]
}

function reportLines(plan: StatementPlan, plans: DatabasePlans): string[] {
  const steps = plan.steps.flatMap(({ kind, description, statements }, at) => [
    `${at + 1}. ${kind}: ${description}`,
    ...statements.flatMap((statement) => [
      `   ${statement.database}: ${statement.sql.replaceAll(/\s*\n\s*/g, ' ')}`,
      ...(plans.get(statement) ?? []).flatMap(rowLines).map((line) => `      ${line}`),
    ]),
  ])
  return [`Holdfast ${plan.kind} in ${plan.databases.join(', ')}: ${plan.reason}`, ...steps]
}

/** The plan as `explain()` gives it. Each statement has the database's `plan` in place of its values. */
function reportJson(plan: StatementPlan, plans: DatabasePlans): object {
  function planOf(statement: PlannedStatement): unknown {
    const [cell] = Object.values(Object(plans.get(statement)?.[0]))
    return typeof cell === 'string' || Buffer.isBuffer(cell) ? JSON.parse(textOf(cell)) : cell
  }
  const steps = plan.steps.map((step) => ({
    ...step,
    statements: step.statements.map((one) => ({ ...one, values: undefined, plan: planOf(one) })),
  }))
  return { Holdfast: { ...plan, steps } }
}

/**
 * The answer to the EXPLAIN of a statement with several parts: Holdfast's plan, with each database's own below its SQL.
 * A query that returns the report in the column of the engine's own plans.
 */
function reportSql(
  { isPostgres }: Schema,
  plan: StatementPlan,
  plans: DatabasePlans,
  format: string | undefined,
): SqlRequest {
  if (format === 'json') {
    const json = JSON.stringify(reportJson(plan, plans), undefined, 2)
    return isPostgres
      ? { text: 'SELECT $1::json AS "QUERY PLAN"', values: [`[${json}]`] }
      : { text: 'SELECT ? AS `EXPLAIN`', values: [json] }
  }
  const lines = reportLines(plan, plans)
  return isPostgres
    ? { text: 'SELECT unnest($1::text[]) AS "QUERY PLAN"', values: [lines] }
    : { text: 'SELECT ? AS `EXPLAIN`', values: [lines.join('\n')] }
}
