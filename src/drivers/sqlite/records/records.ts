/**
 * `RecordStore` in one SQLite file, for the processes of one machine. The writes of one event loop tick share one batch and
 * one sync.
 */
import { InvalidArgumentError } from '../../../errors.ts'
import { shownValue } from '../../../ports/arguments.ts'
import type {
  Addition,
  RecordCapabilities,
  RecordStore,
  RecordWrite,
  StoredRecord,
} from '../../../ports/record-store.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { SqlFile, SqlResult, SqlRow, SqlStatement } from '../../../runtime/sql.ts'
import { createBatcher, splitOnRefusal } from '../../shared/batcher.ts'
import { requireName, scopeOf } from '../../shared/names.ts'
import {
  requireAddition,
  requirePage,
  requireRecordName,
  requireTake,
  requireWrite,
  retainMsDefault,
} from '../../shared/record-arguments.ts'
import { advancedReturning } from '../counter.ts'
import { dueClock } from '../due-clock.ts'
import { topicOf } from '../topic.ts'
import {
  addStatements,
  getStatement,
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
interface Asked {
  readonly isAlone: boolean
  readonly topic?: string
  statements(behind: number): readonly SqlStatement[]
  answer(results: readonly SqlResult[], version: bigint): Answer
}
type Answer = bigint | undefined | Error

const sweepEach = 16
/** The most writes in one batch. Each has up to five statements. */
const batchMax = 100
/** A longer value is sent alone, so that other writes do not wait for it. */
const batchedLengthMax = 16_384

/** The file must have `counterTable` and `recordTables` among its migrations. The store does not close the file. */
export function sqliteRecords(file: SqlFile, options: SqliteRecordsOptions): RecordStore {
  const { runtime, namespace, durability = 'full' } = options
  const capabilities = capabilitiesOf(durability)
  const reading = dueClock(runtime.clock)
  const scope = (space: string): string => scopeOf(namespace, space)
  const topic = (space: string): string => topicOf('document', namespace, space)
  const sweep = sweeping()

  async function ask(all: readonly Asked[]): Promise<readonly Answer[]> {
    const own = all.map((one, index) => one.statements(all.length - index))
    const hints = all.flatMap((one) => one.topic ?? [])
    const { results } = await file.run({
      statements: [advancedReturning(reading(), all.length), ...own.flat(), ...sweep(all.length)],
      durability,
      hints: [...new Set(hints)],
    })
    const next = BigInt(Number(results[0]?.rows[0]?.next_number))
    let at = 1
    return all.map((one, index) => {
      const end = at + (own[index]?.length ?? 0)
      const answer = one.answer(results.slice(at, end), next - BigInt(all.length - index))
      at = end
      return answer
    })
  }
  const askTogether = createBatcher({
    defer: runtime.timers.defer,
    sizeMax: batchMax,
    inFlightMax: 4,
    send: splitOnRefusal(ask),
  })

  async function write(one: Asked): Promise<bigint | undefined> {
    const answer = one.isAlone ? (await ask([one]))[0] : await askTogether(one)
    // Errors are passed as values, so that one invalid write does not fail the rest of its batch.
    if (answer instanceof Error) throw answer
    return answer
  }

  return {
    capabilities,
    async get(space, key) {
      requireRecordName(space, key)
      const statements = [getStatement(reading(), scope(space), key)]
      const { results } = await file.run({ statements, mode: 'read' })
      return results[0]?.rows.map(storedRecord)[0]
    },
    async put(one) {
      requireWrite(one, capabilities)
      return write(putting(scope(one.space), one, one.wakes ? topic(one.space) : undefined))
    },
    async add(space, key, addition) {
      requireRecordName(space, key)
      requireAddition(addition)
      return write(adding(scope(space), key, addition))
    },
    async take(space, takeOptions) {
      requireTake(space, takeOptions, capabilities)
      const { limit, holdMs } = takeOptions
      const statements = [
        advancedReturning(reading(), 1),
        ...takeStatements(scope(space), limit, holdMs),
      ]
      const { results } = await file.run({ statements, durability })
      const [counter, taken, , next] = results
      const version = BigInt(Number(counter?.rows[0]?.next_number)) - 1n
      const records = (taken?.rows ?? []).map((row) => storedRecord({ ...row, version }))
      const nextInMs = next?.rows[0]?.next_in
      if (typeof nextInMs !== 'number') return { records }
      return { records, nextInMs: Math.max(0, nextInMs) }
    },
    async list(space, { after = '', limit }) {
      requirePage(space, { after, limit })
      const statements = [listStatement(reading(), scope(space), after, limit)]
      const { results } = await file.run({ statements, mode: 'read' })
      return (results[0]?.rows ?? []).map(storedRecord)
    },
    watch(space, wake) {
      requireName('space', space, 100)
      return file.listen(topic(space), wake)
    },
  }
}

/** Periodically deletes up to twice as many expired rows as were written since the last sweep, so that they cannot pile up. */
function sweeping(): (written: number) => readonly SqlStatement[] {
  let batches = 0
  // The initial value covers what a short-lived process may have written after its last sweep.
  let unswept = sweepEach * batchMax
  return (written) => {
    unswept += written
    batches += 1
    if (batches % sweepEach !== 1) return []
    const limit = 2 * unswept
    unswept = 0
    return sweepStatements(limit)
  }
}

/** A write that notifies watchers is sent alone, so that the notification is dropped if the write is refused. */
function putting(space: string, one: RecordWrite, topic: string | undefined): Asked {
  const { value = '', wakes = false } = one
  return {
    isAlone: wakes || value.length > batchedLengthMax,
    ...(topic === undefined ? {} : { topic }),
    statements(behind) {
      const [change, ...rest] = putStatements(space, one, behind)
      return [wakes ? { ...change, expect: 1 } : change, ...rest]
    },
    answer: (results, version) => (results[0]?.changes === 1 ? version : undefined),
  }
}

function adding(space: string, key: string, addition: Addition): Asked {
  const remembered = { retainMs: retainMsDefault, ...addition }
  return {
    isAlone: false,
    statements: (behind) => addStatements(space, key, remembered, behind),
    answer(results) {
      const { answer, is_number } = results.at(-1)?.rows[0] ?? {}
      if (answer != null) return BigInt(String(answer))
      if (is_number === 1) return undefined
      return new InvalidArgumentError(`the record ${shownValue(key)} does not hold a number`)
    },
  }
}

function storedRecord({ key, value, version }: SqlRow): StoredRecord {
  return { key: String(key), value: String(value), version: BigInt(Number(version)) }
}
