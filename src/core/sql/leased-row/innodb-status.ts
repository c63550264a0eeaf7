/**
 * Reads `SHOW ENGINE INNODB STATUS`, for a MySQL whose Performance Schema is off or may not be read. It prints each record that
 * a transaction waits for, and the field after a record's primary key is the id of the last transaction that wrote it.
 */
import { toHex } from '../../runtime/bytes.ts'
import type { LeasedRow } from './types.ts'

/** The status shows only the start of a longer field. */
const shownBytes = 30
const escapeLetters: Readonly<Record<string, string>> = {
  '\0': '0',
  '\b': 'b',
  '\t': 't',
  '\n': 'n',
  '\r': 'r',
  '\x1a': 'Z',
}
/** Gives the same text for a value and for its literal, however the client has escaped it. */
const withoutEscapes = (text: string): string =>
  text.replace(/['"\\]/g, '').replace(/\p{Cc}/gu, (control) => escapeLetters[control] ?? control)

export function findLastWriter(
  status: string,
  database: string,
  { table, key }: Pick<LeasedRow, 'table' | 'key'>,
): bigint | undefined {
  const values = Object.values(key)
  for (const transaction of status.split('\n---TRANSACTION ').slice(1)) {
    const [query = '', rest = ''] = transaction.split('FOR THIS LOCK TO BE GRANTED:\n')
    const [lock = ''] = rest.split('\n------------------')
    const isRecord = lock.includes(`index PRIMARY of table \`${database}\`.\`${table}\` `)
    if (!isRecord || lock.includes('insert intention waiting')) continue
    const fields = [...lock.matchAll(/^ \d+: len \d+; hex (\w*);.*?(?:\(total (\d+) bytes\);)?$/gm)]
    const isRow = values.every((value, index) => {
      const [, shown = '', total = shown.length / 2] = fields[index] ?? []
      const hex = toHex(value)
      const sizeBytes = hex.length / 2
      if (Number(total) !== sizeBytes || !hex.startsWith(shown)) return false
      return sizeBytes <= shownBytes || withoutEscapes(query).includes(withoutEscapes(value))
    })
    const writer = fields[values.length]?.[1]
    if (isRow && writer?.length === 12) return BigInt(`0x${writer}`)
  }
  return undefined
}
