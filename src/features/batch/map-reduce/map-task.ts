/**
 * The map task: maps the records of its input, gathers the pairs in a bounded buffer, and spills it as one sorted run for each
 * partition. A hash of the key chooses the partition.
 */
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { Thread, ThreadResult } from '../../../core/runtime/tasks.ts'
import { textHash } from '../../services/hashing/half-sip-hash.ts'
import { isRecord } from '../input/bad-record.ts'
import type { SplitCounts } from '../input/input-counts.ts'
import type { TaskInput } from '../input/pages.ts'
import { type Sink, scan } from '../input/scan.ts'
import { PairBuffer } from './pair-buffer.ts'
import { compactRuns, type Entry, type SortedRun, type TaskContext } from './sorted-runs.ts'
import { stringifyValue } from './value-text.ts'
import { callFold, type Pair, sizeOf, type UserFunctions, validatePairs } from './values.ts'

export interface MapWork {
  readonly split: TaskInput
  readonly partitions: number
}

export interface MapOutput {
  readonly counts: SplitCounts
  /** The runs of each partition, in input order. */
  readonly runs: readonly (readonly SortedRun[])[]
}

type Mapper = Omit<Sink<readonly Pair[]>, 'add'>

const bufferBytes = 2 ** 25
/** The values of a frequent key are cut into entries of about this size. */
const entryBytes = 2 ** 16
/** The most runs per partition. More are merged, so that the task's record stays small. */
const runsMax = 8

export async function runMapTask(
  runtime: Runtime,
  context: TaskContext,
  work: MapWork,
): Promise<MapOutput> {
  const {
    attempt,
    functions: { map },
  } = context
  async function mapWith({ prepare, convert }: Mapper): Promise<MapOutput> {
    const { add, finish } = createSpillBuffer(runtime, context, work.partitions)
    const counts = await scan(attempt, work.split, { prepare, convert, add })
    return { counts, runs: await finish() }
  }
  if (typeof map === 'function') return mapWith({ convert: (record) => validatePairs(map(record)) })
  const thread = (await runtime.startThread?.(map.href, 'map')) as Thread
  attempt.signal.addEventListener('abort', thread.close, { once: true })
  try {
    attempt.signal.throwIfAborted()
    return await mapWith(threadMapper(thread))
  } finally {
    await thread.close()
  }
}

function threadMapper(thread: Thread): Mapper {
  return {
    async prepare(batch) {
      const results = (await thread.callEach(batch.filter(isRecord))).values()
      return batch.map((entry) => (isRecord(entry) ? results.next().value : entry))
    },
    convert(result: ThreadResult) {
      if ('error' in result) throw result.error
      return validatePairs(result.value)
    },
  }
}

/**
 * This is not a closure, because each instance of a generator function creates objects of a new shape, and V8 would recompile
 * their consumer.
 */
function* toEntries(
  functions: UserFunctions,
  keys: readonly string[],
  groupOf: (key: string) => unknown[],
): Generator<Entry> {
  for (const key of keys) {
    const group = groupOf(key)
    if (group.length === 1) yield { key, json: stringifyValue(group) }
    else if (functions.combine) {
      yield { key, json: stringifyValue([callFold(functions, 'combine', key, group)]) }
    } else {
      const step = Math.ceil((group.length * entryBytes) / sizeOf(group))
      for (let at = 0; at < group.length; at += step) {
        yield { key, json: stringifyValue(group.slice(at, at + step)) }
      }
    }
  }
}

function createSpillBuffer({ probe }: Runtime, context: TaskContext, partitions: number) {
  const { functions, write } = context
  const hash = textHash()
  const runs = Array.from({ length: partitions }, (): SortedRun[] => [])
  const sizeMax = probe.chance('map-small-buffer') ? 4_096 : bufferBytes
  let buffer = new PairBuffer(functions)

  async function spill(): Promise<void> {
    const { keys: all, groupOf } = buffer.groupByKey()
    buffer = new PairBuffer(functions)
    const keys = runs.map((): string[] => [])
    for (const key of all) keys[partitions === 1 ? 0 : hash(key).low % partitions]?.push(key)
    const writes = keys.map(async (partitionKeys, partition) => {
      if (partitionKeys.length > 0)
        runs[partition]?.push(await write([toEntries(functions, partitionKeys.sort(), groupOf)]))
    })
    // No write may be in flight when a failed attempt removes its files.
    await Promise.allSettled(writes)
    await Promise.all(writes)
  }

  return {
    add(pairs: readonly Pair[]): Promise<void> | undefined {
      buffer.add(pairs)
      return buffer.sizeBytes > sizeMax ? spill() : undefined
    },
    async finish(): Promise<MapOutput['runs']> {
      await spill()
      const compacted: (readonly SortedRun[])[] = []
      for (const partitionRuns of runs)
        compacted.push(await compactRuns(context, partitionRuns, runsMax))
      return compacted
    },
  }
}
