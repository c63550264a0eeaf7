/**
 * The steps of a merge, with the SQL that `merge/` sends for them.
 */
import type { ShardView } from '../../map/router.ts'
import type { Clauses } from '../../merge/clauses.ts'
import {
  methodsOf,
  requireSplittable,
  resultClauses,
  wholeText,
  withoutOffset,
} from '../../merge/execute.ts'
import { isPartitioned } from '../../merge/partitions.ts'
import type { Step } from '../../merge/plan.ts'
import { print } from '../../merge/printer.ts'
import { type Draft, planBranches, planScatter, type Scattering } from '../../merge/step.ts'
import { matchesQuery, stagedClauses } from '../../merge/subqueries.ts'
import { isBeyondMerge } from '../../query/merging/gather.ts'
import { type Node, raw } from '../../query/tree.ts'
import type { SqlRequest } from '../../sql/pool/types.ts'
import type { Query } from '../../sql/syntax/tree.ts'
import type { MergeRoute } from '../read.ts'
import type { PlannedStatement, PlanStep } from './types.ts'

type Views = readonly ShardView[]

const placeholder = '/* the rows of step'

export function planned(database: string, { text, values }: SqlRequest): PlannedStatement {
  const statement = { database, sql: text.trim(), values: [...values] }
  return text.includes(placeholder) ? { ...statement, isIncomplete: true } : statement
}

const inEach = (draft: Draft, views: Views, node: Node): PlannedStatement[] =>
  views.map((view) => planned(view.shard.name, print(draft, node, draft.route.edits(view))))

const subqueryGoals = {
  rows: 'Reads the parts of a subquery. Their merged rows take its place.',
  keys: 'Reads the primary keys for the page of a subquery. The merged page takes the place of its LIMIT.',
  matches: 'Finds the broadcast rows for which an EXISTS holds. Their primary keys take its place.',
}

export function mergeSteps({ plan, request, tables, merge }: MergeRoute, views: Views): PlanStep[] {
  const staged = new Set<Query>()
  const replacements: Draft['replacements'][number][] = []
  const draft: Draft = {
    statement: plan.statement,
    values: request.values,
    dialect: (views[0] as ShardView).shard.dialect,
    router: plan.schema.router,
    route: tables,
    replacements,
    partitions: { ...merge.partitions, staged },
  }
  const steps: PlanStep[] = []
  for (const step of merge.steps) {
    const { select, goal } = step
    if (goal === 'result') return [...steps, ...resultSteps(draft, step, views)]
    const statements =
      goal === 'matches'
        ? inEach(draft, views, matchesQuery(draft, step).query)
        : partials(draft, step, stagedClauses(draft, step), views)
    steps.push({ kind: 'subquery', description: subqueryGoals[goal], statements })
    const node = raw`${`${placeholder} ${steps.length} */`}`
    replacements.push({ start: select.start, end: select.end, node })
    if (goal !== 'keys') staged.add(select)
  }
  const statements = inEach(draft, views.slice(0, 1), wholeText(draft))
  return [...steps, { kind: 'run', description: 'Runs the rest in any one database.', statements }]
}

function scatteringOf(draft: Draft, step: Step, clauses: Clauses): Scattering {
  const branches = planBranches(draft, step)
  try {
    if (branches) return planScatter(draft, step, clauses, branches)
  } catch (error) {
    if (!isBeyondMerge(error)) throw error
  }
  return planScatter(draft, step, clauses)
}

function partials(draft: Draft, step: Step, clauses: Clauses, views: Views): PlannedStatement[] {
  const { split, scatter } = scatteringOf(draft, step, clauses)
  const asked = isPartitioned(draft.partitions, step.select) ? views : views.slice(0, 1)
  return asked.flatMap((view) =>
    split
      .combine(scatter.branchesOf(view).map((branch) => branch(split.partial)))
      .map((query) => planned(view.shard.name, scatter.compile(query, view))),
  )
}

function resultSteps(
  draft: Draft,
  step: Step,
  views: Views,
  methods = methodsOf(draft, step, views.length),
): PlanStep[] {
  const [method, ...others] = methods
  if (method === 'whole') {
    requireSplittable(draft, step)
    const statements = inEach(draft, views, wholeText(draft))
    return [
      { kind: 'run', description: 'Runs the query in the one database of its keys.', statements },
    ]
  }
  if (method === 'concatenate') {
    const statements = inEach(withoutOffset(draft, step), views, wholeText(draft))
    return [
      { kind: 'run', description: 'Runs the query in each database.', statements },
      mergeStep(['Concatenates the rows', ...pageActions(step)]),
    ]
  }
  try {
    const clauses = resultClauses(draft, step)
    const statements = partials(draft, step, clauses, views)
    const { select, outerJoin } = step
    const actions = ['Gathers the rows in one database']
    if (outerJoin) actions.push('keeps each unmatched row of the left join once')
    if (scatteringOf(draft, step, clauses).split.regroups) actions.push('combines the aggregates')
    if (select.distinct) actions.push('removes duplicates')
    if (clauses.order.length > 0) actions.push('sorts')
    actions.push(...pageActions(step))
    return [
      { kind: 'run', description: 'Runs a partial query in each database.', statements },
      mergeStep(actions),
    ]
  } catch (error) {
    if (others.length === 0 || !isBeyondMerge(error)) throw error
    return resultSteps(draft, step, views, others)
  }
}

const pageActions = ({ page: { start, end } }: Step): string[] => [
  ...(start > 0 ? [`skips ${start}`] : []),
  ...(Number.isFinite(end) ? [`keeps ${end - start}`] : []),
]

const mergeStep = (actions: readonly string[]): PlanStep => ({
  kind: 'merge',
  description: `${actions.join(', ')}.`,
  statements: [],
})
