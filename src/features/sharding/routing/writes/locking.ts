/**
 * Locking reads fence their shard keys like writes, so a locked row does not move.
 *
 *     SELECT * FROM orders WHERE id = 3 FOR UPDATE
 *       → SELECT * FROM orders WHERE (id = 3) AND orders.user_id IN (7) FOR UPDATE, after its key has been found
 */

import type { SqlRequest, SqlResult } from '../../sql/pool/types.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import type { Select } from '../../sql/syntax/tree.ts'
import { termsOf } from '../analysis/proof.ts'
import { outputMeant, shapeOf } from '../analysis/shape.ts'
import type { BoundStatement, RoutedCall } from '../call.ts'
import { namesOf, namingOf, rewritten } from '../physical.ts'
import { followsKey, type Plan, type TableUse } from '../plan.ts'
import { type Keys, shardKeysOf } from '../values.ts'
import { confine, keysOrProbe, otherKeysRefusal } from './find-keys.ts'
import type { Check, FencedRoute, KeyedRoute, SplitLockRoute } from './routes.ts'

export function routeLocking(bound: BoundStatement): FencedRoute {
  const { plan, request } = bound
  const { values } = request
  const { tree } = plan.statement
  const named = shardKeysOf(plan.schema, plan.sharded, values)
  if (named && named.length <= 1) {
    const physical = rewritten(plan, request, { names: namesOf(plan, values), values })
    return { kind: 'write', keys: named, checks: [], request: physical }
  }
  // A table of the outermost FROM that is in every row.
  const leader = plan.sharded.find(
    (use) =>
      use.source.region.parent?.parent === undefined &&
      plan.sharded.every((other) => followsKey(plan, other, use)),
  )
  if (!leader || tree.kind !== 'select')
    throw otherKeysRefusal(plan, plan.sharded.at(-1) as TableUse)
  const keys = keysOrProbe(bound, tree, leader)
  return 'kind' in keys ? keys : routeLockOfKeys(bound, tree, leader, keys)
}

export function routeLockOfKeys(
  bound: BoundStatement,
  tree: Select,
  leader: TableUse,
  keys: Keys,
): KeyedRoute {
  const naming = namingOf(bound, keys)
  const checks: Check[] =
    keys.length > 0 ? [{ kind: 'distinct ids', tree, use: leader, naming }] : []
  if (keys.length <= 1)
    return { kind: 'write', keys, checks, request: lockSql(bound, { tree, leader }, keys) }
  const direction = keyDirection(bound.plan, tree, leader)
  return { kind: 'split lock', keys, checks, tree, leader, direction }
}

export function lockSql(
  bound: BoundStatement,
  { tree, leader }: Pick<SplitLockRoute, 'tree' | 'leader'>,
  keys: Keys,
): SqlRequest {
  const naming = namingOf(bound, keys)
  return rewritten(bound.plan, bound.request, naming, confine(bound.plan, tree, leader, naming))
}

/** One target for each statement: each database, or each key if their order matters. */
export function inLockOrder<Target extends { readonly keys: Keys }>(
  { direction }: SplitLockRoute,
  targets: readonly Target[],
): readonly Target[] {
  if (direction === 0) return targets
  const firstPart = ({ keys }: Target) => keys[0]?.[0] ?? ''
  return targets
    .flatMap((target) => target.keys.map((key) => ({ ...target, keys: [key] })))
    .sort((one, other) => (firstPart(one) < firstPart(other) ? -direction : direction))
}

export function executeSplitLock(call: RoutedCall, route: SplitLockRoute): Promise<SqlResult> {
  return call.access.write(route.keys, async (targets) => {
    const results: SqlResult[] = []
    for (const { keys, send } of inLockOrder(route, targets))
      results.push(await send(lockSql(call, route, keys)))
    return call.access.client.combine(results)
  })
}

/** Rows of several keys are concatenated. @returns 1 or -1 if the keys must be locked in order, and otherwise 0. */
function keyDirection({ schema, terms }: Plan, select: Select, leader: TableUse): number {
  const { isBarrier, needsInput } = shapeOf(schema, select)
  const [first] = select.order
  if (!isBarrier && needsInput && !select.distinct) {
    if (first === undefined) return 0
    const term = terms.get(outputMeant(schema, select, first.expression))
    const isKey = leader.proof.areEqual(
      [term],
      termsOf(leader.source, schema.shardKey(leader.table)),
    )
    // Texts have collations, and MariaDB has its own order of UUIDs.
    const isSortable = term?.domain !== 'text' && (term?.domain !== 'uuid' || schema.isPostgres)
    if (isKey && isSortable && !/using/i.test(first.direction))
      return /desc/i.test(first.direction) ? -1 : 1
  }
  throw unsupportedSql(
    `A locking read cannot sort, limit or group rows of several shard keys of ${leader.table}`,
    'Select the keys first, and then lock the rows of each',
  )
}
