/**
 * The entries of logs in one SQLite file. The appends of one event loop tick are one batch. There is one writer at a time, so
 * entries commit in the order of their numbers. A position is the entry's number.
 */
import type { Position, StoredEntry } from '../../../core/ports/log-store.ts'
import type { SqlFile, SqlRow, SqlValue } from '../../../core/runtime/sql.ts'
import type { LogEntries } from '../../shared/logs/log-engine.ts'
import { advanceCounter, type ClockReading, clockParameters, nowForReads } from '../due-clock.ts'
import {
  atSql,
  buildAppendBatch,
  newestSql,
  readStatements,
  sweepStatements,
} from './entry-statements.ts'
import type { SqliteLogNames } from './names.ts'

/** The most partitions that one batch sweeps. */
const partitionsPerSweep = 100

export function sqliteLogEntries(
  file: SqlFile,
  names: SqliteLogNames,
  readClock: () => ClockReading,
  durability: 'full' | 'relaxed',
): LogEntries {
  async function queryNumber(
    sql: string,
    parameters: readonly SqlValue[],
  ): Promise<number | undefined> {
    const { results } = await file.run({ statements: [{ sql, parameters }], mode: 'read' })
    const value = results[0]?.rows[0]?.number
    return value == null ? undefined : Number(value)
  }

  return {
    isMoveTarget: true,
    positionPattern: /^\d{16}$/,
    declare: names.declare,
    appendsInFlight: 2, // the file keeps their order
    async append(log, entries) {
      const { statements, touched, numbers } = buildAppendBatch(
        (await names.resolve(log)).id,
        entries,
      )
      const { results } = await file.run({
        statements: [advanceCounter(readClock()), ...statements],
        durability,
        hints: [names.entriesTopic(log)],
      })
      const lastNumbers = results
        .slice(1, 1 + touched.length)
        .map(({ rows }) => Number(rows[0]?.last))
      return numbers(lastNumbers).map(formatPosition)
    },
    async read(log, requests) {
      const { id } = await names.resolve(log)
      const statements = requests.flatMap((request) =>
        readStatements(id, request, Number(request.after)),
      )
      const { results } = await file.run({ statements, mode: 'read' })
      return requests.map(({ after }, index) => {
        const beforeFirst = Number(results[2 * index]?.rows[0]?.before_first ?? 0)
        const entries = (results[2 * index + 1]?.rows ?? []).map(parseEntry)
        const first = Number(entries[0]?.position ?? 0)
        const missed = first > Math.max(Number(after), beforeFirst) + 1
        return { entries, next: entries.at(-1)?.position ?? after, missed }
      })
    },
    async newest(log, partition) {
      return formatPosition(
        (await queryNumber(newestSql, [(await names.resolve(log)).id, partition])) ?? 0,
      )
    },
    async at(log, partition, timeMs) {
      const { id } = await names.resolve(log)
      return formatPosition((await queryNumber(atSql, [id, partition, Math.floor(timeMs)])) ?? 0)
    },
    nowMs: () => queryNumber(`SELECT ${nowForReads} AS number`, clockParameters(readClock())),
    async sweep(log) {
      const { id, partitions } = await names.resolve(log)
      for (let first = 0; first < partitions; first += partitionsPerSweep) {
        const swept = sweepStatements(id, first, Math.min(partitions - first, partitionsPerSweep))
        await file.run({
          statements: [advanceCounter(readClock()), ...swept],
          durability: 'relaxed',
        })
      }
    },
    listen(log, listener) {
      const unsubscribes = [
        file.listen(names.entriesTopic(log), () => listener.entries()),
        file.listen(names.membersTopic(log), () => listener.members()),
      ]
      return () => {
        for (const unsubscribe of unsubscribes) unsubscribe()
      }
    },
  }
}

export const formatPosition = (number: number): Position => String(number).padStart(16, '0')

function parseEntry({ number, appended_ms, id, key, headers, body }: SqlRow): StoredEntry {
  return {
    id: String(id),
    body: String(body),
    ...(key == null ? {} : { key: String(key) }),
    ...(headers == null ? {} : { headers: JSON.parse(String(headers)) as Record<string, string> }),
    position: formatPosition(Number(number)),
    appendedAtMs: Number(appended_ms),
  }
}
