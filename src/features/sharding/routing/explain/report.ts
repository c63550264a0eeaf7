/**
 * The answer to the EXPLAIN of a statement with several parts: Holdfast's plan, with each database's own below its SQL.
 */
import { textOf } from '../../../../core/sql/join/runner.ts'
import type { SqlRequest } from '../../sql/pool/types.ts'
import type { Schema } from '../schema.ts'
import type { PlannedStatement, StatementPlan } from './types.ts'

/** The rows of each statement's EXPLAIN. */
export type DatabasePlans = Map<PlannedStatement, readonly unknown[]>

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

/** A query that returns the report in the column of the engine's own plans. */
export function reportSql(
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
