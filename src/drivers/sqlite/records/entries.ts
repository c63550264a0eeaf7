/**
 * `EntryStore` in one SQLite file, in the table of records. A batch is one transaction.
 */
import type { EntryStore, EntryWrite } from '../../../core/ports/data/entry-store.ts'
import { splitOnRefusal } from '../../../core/primitives/calls/batcher.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import type { SqlFile } from '../../../core/runtime/sql.ts'
import { batchedEntries } from '../../shared/entries/batched-entries.ts'
import { liveKeys, type SqlEntryTable, sqlKeyIndexes } from '../../shared/entries/live-keys.ts'
import { advanceCounter, type ClockReading, clockParameters, nowForReads } from '../due-clock.ts'
import { entryStatements, getStatement, sweepStatements } from './record-statements.ts'

export interface SqliteEntriesOptions {
  readonly timers: Timers
  readonly durability: 'full' | 'relaxed'
  scope(space: string): string
  readClock(): ClockReading
}

const NEXT_EXPIRY = `SELECT min(expires_ms) - ${nowForReads} AS next_in FROM holdfast_document WHERE expires_ms IS NOT NULL`

export function sqliteEntries(file: SqlFile, options: SqliteEntriesOptions): EntryStore {
  const { timers, durability, scope, readClock } = options

  async function select(sql: string, values: readonly (string | number)[] = []) {
    const statements = [{ sql, parameters: [...clockParameters(readClock()), ...values] }]
    return (await file.run({ statements, mode: 'read' })).results[0]?.rows ?? []
  }
  const table: SqlEntryTable = {
    byKey: 'holdfast_document',
    byExpiry: 'holdfast_document INDEXED BY holdfast_document_expires',
    key: 'key',
    expires: 'expires_ms',
    now: '(SELECT ms FROM clock)',
    count: '? + 0',
    query(text, values) {
      let position = 3
      const numbered = text.replaceAll('?', () => `?${++position}`)
      return select(`WITH clock (ms) AS ${nowForReads} ${numbered}`, values)
    },
  }

  return {
    ...batchedEntries(timers, { sizeMax: 100, inFlightMax: 2 }, (space) => ({
      async read(reads) {
        const reading = readClock()
        const statements = reads.map(({ key }) => getStatement(reading, scope(space), key))
        const { results } = await file.run({ statements, mode: 'read' })
        return results.map(
          ({ rows: [row] }) => row && { value: String(row.value), version: String(row.version) },
        )
      },
      write: splitOnRefusal(async (writes: readonly EntryWrite[]) => {
        const planned = writes.map((write) => entryStatements(scope(space), write))
        const statements = [
          advanceCounter(readClock(), 1),
          ...planned.map(([change]) => change),
          ...planned.flatMap(([, ...longValue]) => longValue),
        ]
        const { results } = await file.run({ statements, durability })
        return writes.map((_, index) => results[index + 1]?.changes === 1)
      }),
    })),
    keys: (space, range) => liveKeys(sqlKeyIndexes(table, scope(space)), range),
    async sweep(_space, limit) {
      const nextInMs = (await select(NEXT_EXPIRY))[0]?.next_in
      if (typeof nextInMs !== 'number') return undefined
      if (nextInMs > 0) return nextInMs
      const statements = [advanceCounter(readClock()), ...sweepStatements(limit)]
      const { results } = await file.run({ statements, durability })
      return results[1]?.changes === limit ? 0 : 1
    },
  }
}
