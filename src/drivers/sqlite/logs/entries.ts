/**
 * The entries of logs in one SQLite file. The appends of one event loop tick are one batch. There is one writer at a time, so
 * entries commit in the order of their numbers. A position is the entry's number.
 */
import type { Position, StoredEntry } from '../../../ports/log-store.ts'
import type { SqlFile, SqlRow } from '../../../runtime/sql.ts'
import type { LogEntries } from '../../shared/logs/log-engine.ts'
import { advanced } from '../counter.ts'
import type { ClockReading } from '../due-clock.ts'
import {
  appendBatch,
  atSql,
  newestSql,
  readStatements,
  sweepStatements,
} from './entry-statements.ts'
import type { SqliteLogNames } from './names.ts'

/** The most partitions that one batch sweeps. */
const sweptMax = 100

export function sqliteLogEntries(
  file: SqlFile,
  names: SqliteLogNames,
  reading: () => ClockReading,
  durability: 'full' | 'relaxed',
): LogEntries {
  async function numberOf(sql: string, parameters: readonly number[]): Promise<number | undefined> {
    const { results } = await file.run({ statements: [{ sql, parameters }], mode: 'read' })
    const found = results[0]?.rows[0]?.number
    return found == null ? undefined : Number(found)
  }

  return {
    isMoveTarget: true,
    positionPattern: /^\d{16}$/,
    declare: names.declare,
    appendsInFlight: 2, // the file keeps their order
    async append(log, entries) {
      const { statements, touched, numbers } = appendBatch((await names.log(log)).id, entries)
      const { results } = await file.run({
        statements: [advanced(reading()), ...statements],
        durability,
        hints: [names.entriesTopic(log)],
      })
      const lasts = results.slice(1, 1 + touched.length).map(({ rows }) => Number(rows[0]?.last))
      return numbers(lasts).map(positionOf)
    },
    async read(log, questions) {
      const { id } = await names.log(log)
      const statements = questions.flatMap((one) => readStatements(id, one, Number(one.after)))
      const { results } = await file.run({ statements, mode: 'read' })
      return questions.map(({ after }, index) => {
        const beforeFirst = Number(results[2 * index]?.rows[0]?.before_first ?? 0)
        const entries = (results[2 * index + 1]?.rows ?? []).map(entryOf)
        const first = Number(entries[0]?.position ?? 0)
        const missed = first > Math.max(Number(after), beforeFirst) + 1
        return { entries, next: entries.at(-1)?.position ?? after, missed }
      })
    },
    async newest(log, partition) {
      return positionOf((await numberOf(newestSql, [(await names.log(log)).id, partition])) ?? 0)
    },
    async at(log, partition, timeMs) {
      const { id } = await names.log(log)
      return positionOf((await numberOf(atSql, [id, partition, Math.floor(timeMs)])) ?? 0)
    },
    async sweep(log) {
      const { id, partitions } = await names.log(log)
      for (let first = 0; first < partitions; first += sweptMax) {
        const swept = sweepStatements(id, first, Math.min(partitions - first, sweptMax))
        await file.run({ statements: [advanced(reading()), ...swept], durability: 'relaxed' })
      }
    },
    listen(log, listener) {
      const ends = [
        file.listen(names.entriesTopic(log), () => listener.entries()),
        file.listen(names.membersTopic(log), () => listener.members()),
      ]
      return () => {
        for (const end of ends) end()
      }
    },
  }
}

export const positionOf = (number: number): Position => String(number).padStart(16, '0')

function entryOf({ number, appended_ms, id, key, headers, body }: SqlRow): StoredEntry {
  return {
    id: String(id),
    body: String(body),
    ...(key == null ? {} : { key: String(key) }),
    ...(headers == null ? {} : { headers: JSON.parse(String(headers)) as Record<string, string> }),
    position: positionOf(Number(number)),
    appendedAtMs: Number(appended_ms),
  }
}
