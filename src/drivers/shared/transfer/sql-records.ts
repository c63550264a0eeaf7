/**
 * Reads the records and the remembered ids of a namespace from SQL tables, and keeps its mark there.
 */
import type { Collection } from '../../../core/ports/transfer/collection.ts'
import type { RecordItem, Transfer } from '../../../core/ports/transfer/transfer.ts'
import { scopeOf } from '../names.ts'
import { additionDigest } from './addition-digest.ts'
import { optionalNumber, prefixRange, type SqlStore } from './sql-store.ts'

/** SQL expressions over the table, which has the alias `r`. */
export interface RecordColumns {
  readonly table: string
  readonly key: string
  readonly value: string
  readonly valueBytes: string
  /** As text. */
  readonly version: string
  readonly dueAtMs: string
  readonly expiresAtMs: string
}

const pageItemsMax = 1_000
const pageBytesMax = 4_000_000

export function sqlRecordReader(
  { query, queryIfExists, namespace, includesExpired }: SqlStore,
  columns: RecordColumns,
  nowMs: () => Promise<number>,
): Pick<Collection<RecordItem>, 'names' | 'read'> {
  const { table, key, value, valueBytes, version, dueAtMs, expiresAtMs } = columns
  const [scope, end] = prefixRange(scopeOf(namespace, ''))
  const inSpace = `from ${table} r where r.space = ? and ${key} > ?`
  const isUnexpired = `${value} is not null and coalesce(${expiresAtMs} > ?, true)`
  // The condition stays in the text, so that both forms take the same parameters.
  const isAlive = includesExpired ? `(${isUnexpired} or true)` : isUnexpired
  return {
    async names() {
      const names: string[] = []
      const next = `select space from ${table} where space > ? and space < ? order by space limit 1`
      let rows = await queryIfExists(table, next, [scope, end])
      while (rows[0] !== undefined) {
        const space = String(rows[0].space)
        const alive = `select 1 as found ${inSpace} and ${isAlive} limit 1`
        const hasRecords = (await query(alive, [space, '', await nowMs()])).length > 0
        if (hasRecords) names.push(space.slice(scope.length))
        rows = await query(next, [space, end])
      }
      return names
    },
    async read(name, after = '') {
      // The sizes are read first, to find the last key of a page that is not too large.
      const sizes = await query(
        `select ${key} as id, ${valueBytes} as bytes ${inSpace} order by ${key} limit ${pageItemsMax}`,
        [scope + name, after],
      )
      let bytes = 0
      const full = sizes.find((row) => {
        bytes += Number(row.bytes)
        return bytes >= pageBytesMax
      })
      const last = (full ?? sizes.at(-1))?.id as string | undefined
      if (last === undefined) return { items: [] }
      const rows = await query(
        `select ${key} as id, ${value} as value, ${version} as version, ${dueAtMs} as due, ${expiresAtMs} as expires
          ${inSpace} and ${key} <= ? and ${isAlive} order by ${key}`,
        [scope + name, after, last, await nowMs()],
      )
      const items = rows.map(
        (row): RecordItem => ({
          type: 'record',
          key: String(row.id),
          value: String(row.value ?? ''),
          dueAtMs: optionalNumber(row.due),
          expiresAtMs: optionalNumber(row.expires),
          local: { version: String(row.version) },
        }),
      )
      return { items, next: full || sizes.length === pageItemsMax ? last : undefined }
    },
  }
}

/** For a table with the columns `space`, `key`, `id` and `answer`. */
export function sqlAdditions(
  { queryIfExists, namespace }: SqlStore,
  table: string,
  expiresAtMs: string,
): Transfer['additions'] {
  const [scope, end] = prefixRange(scopeOf(namespace, ''))
  return async (after) => {
    const rows = await queryIfExists(
      table,
      `select space, key, id, answer, ${expiresAtMs} as expires from ${table}
        where (space, key, id) > (?, ?, ?) and space < ? order by space, key, id limit ${pageItemsMax}`,
      [...(after === undefined ? [scope, '', ''] : (JSON.parse(after) as string[])), end],
    )
    const items = rows.map(({ space, key, id, answer: result, expires }) => ({
      digest: additionDigest(namespace, String(space).slice(scope.length), String(key), String(id)),
      answer: String(result),
      expiresAtMs: Number(expires),
    }))
    const last = rows[pageItemsMax - 1]
    return { items, next: last && JSON.stringify([last.space, last.key, last.id]) }
  }
}

/** The mark is the record `move` of the space with the empty name, which no feature can have. */
export function sqlMark(
  { queryIfExists, change, dialect, namespace }: SqlStore,
  table: string,
): Pick<Transfer, 'readMark' | 'swapMark'> {
  const space = scopeOf(namespace, '')
  const key = dialect === 'mysql' ? 'name' : 'key'
  const where = `where space = ? and ${key} = 'move'`
  const into = `into ${table} (space, ${key}, version, value) values (?, 'move', 1, ?)`
  const insert =
    dialect === 'mysql' ? `insert ignore ${into}` : `insert ${into} on conflict do nothing`
  const update = `update ${table} set value = ?, version = version + 1 ${where} and value = ?`
  return {
    async readMark() {
      const [row] = await queryIfExists(table, `select value from ${table} ${where}`, [space])
      return row && String(row.value)
    },
    async swapMark(expected, next) {
      const changing =
        expected === undefined
          ? change(insert, [space, next])
          : change(update, [next, space, expected])
      return (await changing) === 1
    },
  }
}
