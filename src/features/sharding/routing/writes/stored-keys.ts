/**
 * MySQL can store another key than the INSERT gives, which would leave the row in the wrong place. With IGNORE or outside of strict
 * mode it cuts a value to fit, and AUTO_INCREMENT replaces 0.
 */
import { shownValue } from '../../../../core/options/arguments.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { queryPrimaries, type RoutedCall } from '../call.ts'
import type { TableUse } from '../plan.ts'
import type { Schema } from '../schema.ts'
import type { KeyPart } from '../values.ts'

const integerBits: Record<string, number> = { tin: 8, sma: 16, med: 24, int: 32, big: 64 }

export function fits(part: KeyPart, type: string): boolean {
  if (typeof part === 'bigint') {
    const wrap = type.endsWith('unsigned') ? BigInt.asUintN : BigInt.asIntN
    return wrap(integerBits[type.slice(0, 3)] ?? 64, part) === part
  }
  if (type === 'date') return new Date(part).toJSON()?.startsWith(part) === true
  return !([...part].length > Number(/\d+/.exec(type)?.[0]))
}

const columnOf = ({ catalog, fold }: Schema, { table }: TableUse, name: string) =>
  catalog.tables.get(table)?.find((one) => fold(one.name) === name)

const changedRefusal = (table: string, column: string, part: KeyPart, remedy: string): Error =>
  unsupportedSql(
    `The key column ${table}.${column} would not store ${shownValue(part)} as it is`,
    remedy,
  )

export function requireFit(
  schema: Schema,
  target: TableUse,
  name: string,
  parts: readonly KeyPart[],
): void {
  const column = columnOf(schema, target, name)
  const changed = column && parts.find((part) => !fits(part, column.type))
  if (column && changed !== undefined)
    throw changedRefusal(
      target.table,
      column.name,
      changed,
      `Give a value that fits ${column.type}`,
    )
}

/** For a key column that gets 0. */
export async function requireNoAutoIncrement(
  { access, plan: { schema } }: RoutedCall,
  target: TableUse,
  name: string,
): Promise<void> {
  const { table, shards } = target
  const column = columnOf(schema, target, name)
  if (column === undefined) return
  const found = await queryPrimaries(access, 'any', () => ({
    text: `SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = ? AND column_name = ?
        AND extra LIKE '%auto_increment%' AND @@sql_mode NOT LIKE '%NO_AUTO_VALUE_ON_ZERO%'`,
    values: [shards?.names[0] ?? table, column.name],
    readsCatalog: true,
  }))
  if (access.client.rowsOf(found).length > 0)
    throw changedRefusal(table, column.name, 0n, 'Set a globally unique id in the application')
}
