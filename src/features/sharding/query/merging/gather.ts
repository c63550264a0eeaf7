/**
 * Runs the partial queries of a merge, for `query()` and for the pool.
 */
import type { SelectQueryNode } from 'kysely'
import { isHoldfastError, LimitExceededError } from '../../../../core/errors/errors.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import type { QueryResult, Statement } from '../../database/dialects.ts'
import { runSteps, type Steps } from '../../database/shard.ts'
import type { ShardView } from '../../map/router.ts'
import type { ShardSet } from '../../map/shard-map.ts'
import type { ReadTarget } from '../../pool/types.ts'
import type { Rewrite } from '../physical.ts'
import type { Split } from './split.ts'
import type { UnmatchedPlan } from './unmatched.ts'

export interface Scatter {
  readonly set: ShardSet
  readonly targets: readonly ReadTarget[]
  /** Each names some physical tables, and hides the rows that the view does not hold. */
  branchesOf(view: ShardView): readonly Rewrite[]
  compile(query: SelectQueryNode, view: ShardView): Statement
}

export const runOne = (target: ReadTarget, statement: Statement): Promise<QueryResult> =>
  target.use(async (connection) => target.view.shard.dialect.run(connection, statement))

export const pickTarget = ({ set, targets }: Pick<Scatter, 'set' | 'targets'>): ReadTarget =>
  targets[Math.floor(set.node.runtime.random.fraction('shards') * targets.length)] as ReadTarget

const rowCount = (results: readonly QueryResult[]): number =>
  results.reduce((count, { rows }) => count + rows.length, 0)

/** It stops after the statement that exceeds `rowsMax`. */
function* runAll(statements: readonly Statement[], rowsMax: number): Steps<QueryResult[]> {
  const results: QueryResult[] = []
  for (const statement of statements)
    if (rowCount(results) <= rowsMax) results.push(yield statement)
  return results
}

/** The queries of one database run in one snapshot. */
export async function queryShards(
  { set: { name, rowsMax }, targets, compile }: Omit<Scatter, 'branchesOf'>,
  queriesFor: (view: ShardView, at: number) => readonly SelectQueryNode[],
  columns?: Split['columns'],
): Promise<QueryResult[][]> {
  const compiled = new Map<SelectQueryNode, Statement>()
  function statementOf(query: SelectQueryNode, view: ShardView): Statement {
    const statement = (!view.isMoving && compiled.get(query)) || {
      ...compile(query, view),
      ...columns,
    }
    if (!view.isMoving) compiled.set(query, statement)
    return statement
  }
  const all = await Promise.all(
    targets.map((target, at) => {
      const { view } = target
      const statements = queriesFor(view, at).map((query) => statementOf(query, view))
      const isSnapshot = statements.length > 1
      if (isSnapshot && target.read) return target.read(runAll(statements, rowsMax))
      const run = async (tx: unknown) =>
        runSteps(view.shard.dialect, tx, runAll(statements, rowsMax))
      return target.use(run, isSnapshot)
    }),
  )
  if (all.every((results) => rowCount(results) <= rowsMax)) return all
  throw new LimitExceededError(
    `a shard of "${name}" has more than ${rowsMax} rows or groups to merge; narrow the query, or raise rowsMax`,
  )
}

export async function gather(
  scatter: Scatter,
  split: Split,
  unmatched: UnmatchedPlan | undefined,
): Promise<QueryResult[]> {
  const { branchesOf } = scatter
  let assigned: readonly Rewrite[] = []
  if (unmatched) {
    const matches = await queryShards(scatter, (view) =>
      branchesOf(view).map((branch) => unmatched.probe(branch(split.partial))),
    )
    assigned = unmatched.assign(
      matches.map((all) => all.flatMap(({ rows }) => rows.map(({ id }) => textOf(id)))),
    )
  }
  function partials(view: ShardView, at: number): readonly SelectQueryNode[] {
    const partial = assigned[at]?.(split.partial) ?? split.partial
    return split.combine(branchesOf(view).map((branch) => branch(partial)))
  }
  // Databases without moving buckets get the same queries.
  let shared: readonly SelectQueryNode[] | undefined
  function queriesFor(view: ShardView, at: number): readonly SelectQueryNode[] {
    if (view.isMoving || unmatched) return partials(view, at)
    shared ??= partials(view, at)
    return shared
  }
  return (await queryShards(scatter, queriesFor, split.columns)).flat()
}

/** The branches cannot be merged, or have too many rows. A union leaves that work to the database. */
export const isBeyondMerge = (error: unknown): boolean =>
  isHoldfastError(error) &&
  error.cause === undefined &&
  ['invalid-argument', 'limit-exceeded'].includes(error.code)
