/**
 * A statement with writes in WITH cannot be split. So it must name one shard key, and one physical table for each write.
 */
import type { SqlResult } from '../../sql/pool/types.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import type { RoutedCall } from '../call.ts'
import { namesOf, rewritten } from '../physical.ts'
import { distinctKeys, type Keys, shardKeysOf, tableKeysOf } from '../values.ts'
import { requireSameKeys } from './assignments.ts'
import { otherKeysRefusal, targetOf } from './find-keys.ts'
import { checkUpsert, findStray } from './insert.ts'
import { placeRows } from './new-rows.ts'
import { requireUniqueInsert } from './unique/insert.ts'

export async function executeCompound(call: RoutedCall): Promise<SqlResult> {
  const { access, plan, request } = call
  const { values } = request
  const names = namesOf(plan, values)
  let keys: Keys = []
  for (const write of plan.targets.keys()) {
    const target = targetOf(plan, write)
    let own = shardKeysOf(plan.schema, [target], values)
    if (write.kind === 'insert') {
      const placed = await placeRows(call, write)
      if (placed) await checkUpsert(call, write, placed)
      // Another write to the table may free the value.
      const isOnly = [...plan.targets.keys()].every(
        (other) => other === write || targetOf(plan, other).table !== target.table,
      )
      if (placed && isOnly) await requireUniqueInsert(call, write, placed.rows)
      own = placed?.rows.map(({ key }) => key)
      names.set(write.table, [...new Set(placed?.rows.map(({ table }) => table))])
    } else requireSameKeys(call, write, own ?? [], tableKeysOf(plan.schema, target, values))
    keys = distinctKeys([...keys, ...(own ?? [])])
    if (!own || keys.length !== 1 || names.get(write.table)?.length !== 1) {
      throw unsupportedSql(
        `The statement has a write in WITH, and does not name one shard key and one physical table for ${target.table}`,
        'Name the keys in each write, or use separate statements in a transaction',
      )
    }
  }
  const stray = findStray(call, plan.sharded, keys)
  if (stray) throw otherKeysRefusal(plan, stray)
  return access.writeOne(keys[0] ?? [], rewritten(plan, request, { names, values }))
}
