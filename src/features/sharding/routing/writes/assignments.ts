/**
 * A changed key would leave its row in the wrong database or table. ORMs often set a key to the value that it has, which is safe.
 */

import type { KeyKind } from '../../map/shard-key.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import type { Expression, Write } from '../../sql/syntax/tree.ts'
import { fieldsOf } from '../analysis/conditions.ts'
import { termsOf } from '../analysis/proof.ts'
import type { BoundStatement } from '../call.ts'
import type { Schema } from '../schema.ts'
import { constantOf, type Keys, storedPart } from '../values.ts'
import { targetOf } from './find-keys.ts'

/** Whether it is this column of the row that an upsert proposed. */
function isProposed(
  { fold, isPostgres }: Schema,
  write: Write,
  node: Expression,
  name: string,
): boolean {
  if (write.kind !== 'insert') return false
  const isCall = !isPostgres && node.kind === 'call' && /^values?$/.test(node.name)
  const column = isCall ? node.arguments[0]?.expression : node
  if (column?.kind !== 'column' || fold(column.path.at(-1)?.name ?? '') !== name) return false
  const row = isPostgres ? 'excluded' : write.conflict?.alias?.name
  return isCall || (column.path.length === 2 && column.path[0]?.name === row)
}

/** @param keys and `tableKeys` are those that the changed rows can have. */
export function requireSameKeys(
  { plan, request }: BoundStatement,
  write: Write,
  keys: Keys,
  tableKeys: Keys | undefined,
): void {
  const assignments = write.kind === 'insert' ? write.conflict?.assignments : write.assignments
  if (!assignments?.length || keys.length === 0) return
  const { schema } = plan
  const { table, source, proof } = targetOf(plan, write)
  const roles = [
    { role: 'shard key', names: schema.shardKey(table), kinds: schema.router.kinds, present: keys },
    {
      role: 'table key',
      names: schema.tableKey(table),
      kinds: schema.router.tableKinds.get(table),
      present: tableKeys,
    },
  ]
  for (const { columns, value } of assignments) {
    for (const [position, { path }] of columns.entries()) {
      const name = schema.fold(path.at(schema.isPostgres ? 0 : -1)?.name ?? '')
      const { role, names, kinds, present } = roles.find((one) => one.names.includes(name)) ?? {}
      if (names === undefined) continue
      const node = fieldsOf(value.expression)[position] ?? value.expression
      if (isProposed(schema, write, node, name)) continue
      const isOwnValue = proof.areEqual([plan.terms.get(node)], termsOf(source, [name]))
      if (isOwnValue) continue
      const at = names.indexOf(name)
      const kind = kinds?.[at] as KeyKind
      const part = storedPart(constantOf(node, request.values, kind), kind)
      if (present?.every((key) => key[at] === part)) continue
      throw unsupportedSql(
        `The statement may change the ${role} ${table}.${name}`,
        'Leave that column out, or delete the row and insert it with the new key',
      )
    }
  }
}
