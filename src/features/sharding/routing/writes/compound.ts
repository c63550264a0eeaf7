/**
 * A statement with writes in WITH cannot be split. So it must name one shard key, and one physical table for each write.
 *
 *     WITH gone AS (DELETE FROM carts WHERE user_id = 7 RETURNING cents) SELECT sum(cents) FROM gone
 *       → the same statement, under the fence of 7
 */
import { unsupportedSql } from '../../sql/refusal.ts'
import type { BoundStatement } from '../call.ts'
import { namesOf, rewritten } from '../physical.ts'
import { distinctKeys, type Keys, shardKeysOf, tableKeysOf } from '../values.ts'
import { requireSameKeys } from './assignments.ts'
import { otherKeysRefusal, targetOf } from './find-keys.ts'
import { checksOfInsert, findStray } from './insert.ts'
import { placeRows } from './new-rows.ts'
import type { Check, WriteRoute } from './routes.ts'

const unnamedRefusal = (table: string): Error =>
  unsupportedSql(
    `The statement has a write in WITH, and does not name one shard key and one physical table for ${table}`,
    'Name the keys in each write, or use separate statements in a transaction',
  )

export function routeCompound(bound: BoundStatement): WriteRoute {
  const { plan, request } = bound
  const { values } = request
  const names = namesOf(plan, values)
  const checks: Check[] = []
  let keys: Keys = []
  for (const write of plan.targets.keys()) {
    const target = targetOf(plan, write)
    let own = shardKeysOf(plan.schema, [target], values)
    if (write.kind === 'insert') {
      const placed = placeRows(bound, write)
      if (typeof placed === 'string') throw unnamedRefusal(target.table)
      // Another write to the table may free a unique value.
      const isOnly = [...plan.targets].every(
        ([other, { table }]) => other === write || table !== target.table,
      )
      const all = checksOfInsert(bound, write, placed)
      checks.push(...all.filter(({ kind }) => isOnly || kind !== 'unique insert'))
      own = placed.places.map(({ key }) => key)
      names.set(write.table, [...new Set(placed.places.map(({ table }) => table))])
    } else requireSameKeys(bound, write, own ?? [], tableKeysOf(plan.schema, target, values))
    keys = distinctKeys([...keys, ...(own ?? [])])
    if (!own || keys.length !== 1 || names.get(write.table)?.length !== 1)
      throw unnamedRefusal(target.table)
  }
  const stray = findStray(bound, plan.sharded, keys)
  if (stray) throw otherKeysRefusal(plan, stray)
  return { kind: 'write', keys, checks, request: rewritten(plan, request, { names, values }) }
}
