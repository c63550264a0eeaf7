/**
 * MySQL can store another key than the INSERT gives, which would leave the row in the wrong place. With IGNORE or outside of strict
 * mode it cuts a value to fit, and AUTO_INCREMENT replaces 0.
 */
import { shownValue } from '../../../ports/arguments.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { queryPrimaries, type RoutedCall } from '../call.ts'
import type { TableUse } from '../plan.ts'
import type { KeyPart } from '../values.ts'

const integerBits: Record<string, number> = { tin: 8, sma: 16, med: 24, int: 32, big: 64 }

function fits(part: KeyPart, type: string): boolean {
  if (typeof part === 'bigint') {
    const wrap = type.endsWith('unsigned') ? BigInt.asUintN : BigInt.asIntN
    return wrap(integerBits[type.slice(0, 3)] ?? 64, part) === part
  }
  if (type === 'date') return new Date(part).toJSON()?.startsWith(part) === true
  return !([...part].length > Number(/\d+/.exec(type)?.[0]))
}

export async function requireStoredAsGiven(
  { access, plan: { schema } }: RoutedCall,
  { table, shards }: TableUse,
  name: string,
  parts: readonly KeyPart[],
): Promise<void> {
  const column = schema.catalog.tables.get(table)?.find((one) => schema.fold(one.name) === name)
  if (column === undefined) return
  let changed = parts.find((part) => !fits(part, column.type))
  if (parts.includes(0n)) {
    const found = await queryPrimaries(access, 'any', () => ({
      text: `SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = ? AND column_name = ?
        AND extra LIKE '%auto_increment%' AND @@sql_mode NOT LIKE '%NO_AUTO_VALUE_ON_ZERO%'`,
      values: [shards?.names[0] ?? table, column.name],
    }))
    if (access.client.rowsOf(found).length > 0) changed = 0n
  }
  if (changed === undefined) return
  throw unsupportedSql(
    `The key column ${table}.${column.name} would not store ${shownValue(changed)} as it is`,
    changed === 0n
      ? 'Set a globally unique id in the application'
      : `Give a value that fits ${column.type}`,
  )
}
