/**
 * `RecordStore` in one SQLite file, for the processes of one machine. The writes of one event loop tick share one batch and
 * one sync.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import type { EntryStore, EntryWrite } from '../../../core/ports/data/entry-store.ts'
import type {
  Addition,
  RecordCapabilities,
  RecordStore,
  RecordWrite,
  StoredRecord,
} from '../../../core/ports/record-store.ts'
import { createBatcher, splitOnRefusal } from '../../../core/primitives/calls/batcher.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { SqlFile, SqlResult, SqlRow, SqlStatement } from '../../../core/runtime/sql.ts'
import { batchedEntries } from '../../shared/entries/batched-entries.ts'
import { liveKeys, type SqlEntryTable, sqlKeyIndexes } from '../../shared/entries/live-keys.ts'
import { requireName, scopeOf } from '../../shared/names.ts'
import {
  requireAddition,
  requirePage,
  requireRecordName,
  requireTake,
  requireWrite,
  retainMsDefault,
} from '../../shared/record-arguments.ts'
import {
  advanceAndReadCounter,
  advanceCounter,
  type ClockReading,
  clockParameters,
  createDueClock,
  nowForReads,
} from '../due-clock.ts'
import { hashTopic } from '../topic.ts'
import {
  addStatements,
  entryStatements,
  getStatement,
  listDueStatement,
  listStatement,
  putStatements,
  sweepStatements,
  takeStatements,
} from './record-statements.ts'

export interface SqliteRecordsOptions {
  readonly runtime: Runtime
  /** Records of two namespaces never see each other. */
  readonly namespace: string
  /** With `relaxed`, a power cut may lose the latest writes. Default: `full`. */
  readonly durability?: 'full' | 'relaxed'
}

const capabilitiesOf = (durability: 'full' | 'relaxed'): RecordCapabilities => ({
  valueMaxBytes: 1_000_000,
  due: true,
  dueStepMs: 1,
  sharesUserTransaction: false,
  forgets: durability === 'full' ? 'never' : 'on-restart',
  notes: 'With `relaxed` durability a power cut may take the last writes.',
})

/** The statements of one write, and the parser of their results. `offset` is how far its version is below `next_number`. */
interface WritePlan {
  readonly isAlone: boolean
  readonly topic?: string
  statements(offset: number): readonly SqlStatement[]
  parse(results: readonly SqlResult[], version: bigint): WriteResult
}
type WriteResult = bigint | undefined | Error

const batchesPerSweep = 16
/** The most writes in one batch. Each has up to five statements. */
const batchMax = 100
/** A longer value is sent alone, so that other writes do not wait for it. */
const batchedLengthMax = 16_384

/** The file must have `002-counter.sql` and `002-records.sql` among its migrations. The store does not close the file. */
export function sqliteRecords(file: SqlFile, options: SqliteRecordsOptions): RecordStore {
  const { runtime, namespace, durability = 'full' } = options
  const capabilities = capabilitiesOf(durability)
  const readClock = createDueClock(runtime.clock)
  const scope = (space: string): string => scopeOf(namespace, space)
  const topic = (space: string): string => hashTopic('document', namespace, space)
  const sweep = createSweeper()

  async function sendBatch(plans: readonly WritePlan[]): Promise<readonly WriteResult[]> {
    const planned = plans.map((plan, index) => plan.statements(plans.length - index))
    const hints = plans.flatMap((plan) => plan.topic ?? [])
    const { results } = await file.run({
      statements: [
        advanceAndReadCounter(readClock(), plans.length),
        ...planned.flat(),
        ...sweep(plans.length),
      ],
      durability,
      hints: [...new Set(hints)],
    })
    const next = BigInt(Number(results[0]?.rows[0]?.next_number))
    let start = 1
    return plans.map((plan, index) => {
      const end = start + (planned[index]?.length ?? 0)
      const result = plan.parse(results.slice(start, end), next - BigInt(plans.length - index))
      start = end
      return result
    })
  }
  const enqueue = createBatcher({
    defer: runtime.timers.defer,
    sizeMax: batchMax,
    inFlightMax: 4,
    send: splitOnRefusal(sendBatch),
  })

  async function write(plan: WritePlan): Promise<bigint | undefined> {
    const result = plan.isAlone ? (await sendBatch([plan]))[0] : await enqueue(plan)
    // Errors are passed as values, so that one invalid write does not fail the rest of its batch.
    if (result instanceof Error) throw result
    return result
  }

  return {
    capabilities,
    entries: sqliteEntries(file, { timers: runtime.timers, durability, scope, readClock }),
    async get(space, key) {
      requireRecordName(space, key)
      const statements = [getStatement(readClock(), scope(space), key)]
      const { results } = await file.run({ statements, mode: 'read' })
      return results[0]?.rows.map(parseRecord)[0]
    },
    async put(request) {
      requireWrite(request, capabilities)
      return write(
        planPut(scope(request.space), request, request.wakes ? topic(request.space) : undefined),
      )
    },
    async add(space, key, addition) {
      requireRecordName(space, key)
      requireAddition(addition)
      return write(planAdd(scope(space), key, addition))
    },
    async take(space, takeOptions) {
      requireTake(space, takeOptions, capabilities)
      const { limit, holdMs } = takeOptions
      const statements = [
        advanceAndReadCounter(readClock(), 1),
        ...takeStatements(scope(space), limit, holdMs),
      ]
      const { results } = await file.run({ statements, durability })
      const [counter, taken, , next] = results
      const version = BigInt(Number(counter?.rows[0]?.next_number)) - 1n
      const records = (taken?.rows ?? []).map((row) => parseRecord({ ...row, version }))
      const nextInMs = next?.rows[0]?.next_in
      if (typeof nextInMs !== 'number') return { records }
      return { records, nextInMs: Math.max(0, nextInMs) }
    },
    async list(space, { after = '', limit }) {
      requirePage(space, { after, limit })
      const statements = [listStatement(readClock(), scope(space), after, limit)]
      const { results } = await file.run({ statements, mode: 'read' })
      return (results[0]?.rows ?? []).map(parseRecord)
    },
    async listDue(space, { prefix, limit }) {
      requirePage(space, { after: prefix, limit })
      const statements = [listDueStatement(readClock(), scope(space), prefix, limit)]
      const { results } = await file.run({ statements, mode: 'read' })
      const rows = results[0]?.rows ?? []
      return rows.map((row) => ({ ...parseRecord(row), dueInMs: Number(row.due_in) }))
    },
    watch(space, wake) {
      requireName('space', space, 100)
      return file.listen(topic(space), wake)
    },
  }
}

/** Periodically deletes up to twice as many expired rows as were written since the last sweep, so that they cannot pile up. */
function createSweeper(): (written: number) => readonly SqlStatement[] {
  let batches = 0
  // The initial value covers what a short-lived process may have written after its last sweep.
  let unswept = batchesPerSweep * batchMax
  return (written) => {
    unswept += written
    batches += 1
    if (batches % batchesPerSweep !== 1) return []
    const limit = 2 * unswept
    unswept = 0
    return sweepStatements(limit)
  }
}

/** A write that notifies watchers is sent alone, so that the notification is dropped if the write is refused. */
function planPut(space: string, request: RecordWrite, topic: string | undefined): WritePlan {
  const { value = '', wakes = false } = request
  return {
    isAlone: wakes || value.length > batchedLengthMax,
    ...(topic === undefined ? {} : { topic }),
    statements(offset) {
      const [change, ...rest] = putStatements(space, request, offset)
      return [wakes ? { ...change, expect: 1 } : change, ...rest]
    },
    parse: (results, version) => (results[0]?.changes === 1 ? version : undefined),
  }
}

function planAdd(space: string, key: string, addition: Addition): WritePlan {
  const withDefaults = { retainMs: retainMsDefault, ...addition }
  return {
    isAlone: false,
    statements: (offset) => addStatements(space, key, withDefaults, offset),
    parse(results) {
      const { answer: result, is_number } = results.at(-1)?.rows[0] ?? {}
      if (result != null) return BigInt(String(result))
      if (is_number === 1) return undefined
      return new InvalidArgumentError(`the record ${shownValue(key)} does not hold a number`)
    },
  }
}

function parseRecord({ key, value, version }: SqlRow): StoredRecord {
  return { key: String(key), value: String(value), version: BigInt(Number(version)) }
}

interface SqliteEntriesOptions {
  readonly timers: Timers
  readonly durability: 'full' | 'relaxed'
  scope(space: string): string
  readClock(): ClockReading
}

const NEXT_EXPIRY = `SELECT min(expires_ms) - ${nowForReads} AS next_in FROM holdfast_document WHERE expires_ms IS NOT NULL`

/** `EntryStore` in one SQLite file, in the table of records. A batch is one transaction. */
function sqliteEntries(file: SqlFile, options: SqliteEntriesOptions): EntryStore {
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
