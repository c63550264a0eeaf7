/**
 * Locking reads fence their shard keys like writes, so a locked row does not move.
 */

import { keyText } from '../../map/shard-key.ts'
import type { SqlResult } from '../../sql/pool/types.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import type { Select } from '../../sql/syntax/tree.ts'
import { termsOf } from '../analysis/proof.ts'
import { outputMeant, shapeOf } from '../analysis/shape.ts'
import { type RoutedCall, runWithoutRows } from '../call.ts'
import { namesOf, rewritten } from '../physical.ts'
import { followsKey, type Plan, type TableUse } from '../plan.ts'
import { type Keys, shardKeysOf } from '../values.ts'
import { confine, findKeys, otherKeysRefusal, requireDistinctIds } from './find-keys.ts'

export async function executeLocking(call: RoutedCall): Promise<SqlResult> {
  const { access, plan, request } = call
  const { values } = request
  const { tree } = plan.statement
  const named = shardKeysOf(plan.schema, plan.sharded, values)
  if (named && named.length <= 1) {
    const physical = rewritten(plan, request, { names: namesOf(plan, values), values })
    return named[0] ? access.writeOne(named[0], physical) : runWithoutRows(access, physical)
  }
  // A table of the outermost FROM that is in every row.
  const leader = plan.sharded.find(
    (use) =>
      use.source.region.parent?.parent === undefined &&
      plan.sharded.every((other) => followsKey(plan, other, use)),
  )
  if (!leader || tree.kind !== 'select')
    throw otherKeysRefusal(plan, plan.sharded.at(-1) as TableUse)
  const namingOf = (keys: Keys) => ({ names: namesOf(plan, values, keys), values, keys })
  const confined = (keys: Keys) => {
    const naming = namingOf(keys)
    return rewritten(plan, request, naming, confine(plan, tree, leader, naming))
  }
  const { keys } = await findKeys(call, tree, leader)
  if (keys[0] === undefined) return runWithoutRows(access, confined(keys))
  await requireDistinctIds(call, tree, leader, namingOf(keys))
  if (keys.length === 1) return access.writeOne(keys[0], confined(keys))
  const direction = keyDirection(plan, tree, leader)
  return access.write(keys, async (targets) => {
    const rank = new Map(
      keys
        .toSorted(([one = ''], [other = '']) => (one < other ? -direction : direction))
        .map((key, at) => [keyText(key), at]),
    )
    const steps =
      direction === 0
        ? targets
        : targets
            .flatMap(({ keys: own, send }) =>
              own.map((key) => ({ keys: [key], send, at: rank.get(keyText(key)) ?? 0 })),
            )
            .sort((one, other) => one.at - other.at)
    const results: SqlResult[] = []
    for (const step of steps) results.push(await step.send(confined(step.keys)))
    return access.client.combine(results)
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
