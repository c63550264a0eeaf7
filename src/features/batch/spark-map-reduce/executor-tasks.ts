/**
 * The map and reduce tasks on a Spark executor. They run the readers, the checks and the combining of the local engine, so the
 * answer is the same. Spark schedules them, repeats those that are lost, and sorts the pairs in between.
 *
 * A failure that would recur is written as a line, and fails the job. Any other is thrown, and Spark retries the task.
 *
 * Spark and a task exchange lines of fields that are separated by tabs. The first letter tells what a line is:
 *
 * - `k`: a pair, with its encoded key and its JSON. A map task also writes the pair's position, for Spark to sort by.
 * - `m`: the summary or the failure of one split. A reduce task passes these on unchanged.
 * - `r`: the summary or the failure of a reduce task.
 *
 * The input of a map task is the index of a split on each line.
 */
import { errorText } from '../../../core/errors/describe-error.ts'
import { ConfigurationError, isHoldfastError } from '../../../core/errors/errors.ts'
import type { FileSource, FileStorage } from '../../../core/ports/data/object-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { Schema } from '../../../core/values/schema.ts'
import { diskSource } from '../input/sources.ts'
import { runMapTask } from '../map-reduce/map-task.ts'
import { reduceEntries } from '../map-reduce/reduce-task.ts'
import type { Entry, TaskContext, WriteRun } from '../map-reduce/sorted-runs.ts'
import type { UserFunctions } from '../map-reduce/values.ts'
import { type Failure, toFailure } from '../tasks/task-table.ts'
import type { Attempt } from '../tasks/types.ts'
import {
  decodeKey,
  encodeKey,
  encodePosition,
  type MapInput,
  type MapSummary,
  type ReduceSummary,
  type TaskSetup,
} from './task-lines.ts'

export interface Executor {
  readonly runtime: Runtime
  readonly lines: AsyncIterable<readonly string[]>
  emit(line: string): void
  /** Loads the job's module. */
  load(): Promise<Record<string, unknown>>
  inputOf(task: number): Promise<MapInput>
}

interface Exports extends UserFunctions {
  readonly schema?: Schema<unknown>
  readonly from?: FileStorage
}

export const runTask = (executor: Executor, setup: TaskSetup): Promise<void> =>
  (setup.phase === 'map' ? mapSplits : reducePartition)(executor, setup)

async function loadExports({ load }: Executor, { moduleUrl, uses }: TaskSetup): Promise<Exports> {
  const exported = await load().catch((cause: unknown) => {
    const message = `${moduleUrl} does not load on a Spark executor: ${errorText(cause)}`
    throw new ConfigurationError(message, { cause })
  })
  const names = ['map', 'reduce', ...uses]
  const missing = names.find((name) => exported[name] === undefined)
  if (missing !== undefined)
    throw new ConfigurationError(`${moduleUrl} on a Spark executor does not export ${missing}`)
  return Object.fromEntries(names.map((name) => [name, exported[name]])) as unknown as Exports
}

function toPermanentFailure(error: unknown): { failure: Failure } {
  if (isHoldfastError(error) && error.outcome === 'invalid') return toFailure(error)
  throw error
}

async function mapSplits(executor: Executor, setup: TaskSetup): Promise<void> {
  for await (const lines of executor.lines) {
    for (const line of lines) {
      const index = Number(line)
      const summary = await mapSplit(executor, setup, index).catch(toPermanentFailure)
      executor.emit(`m${index}\t0\t${JSON.stringify(summary)}`)
    }
  }
}

async function mapSplit(executor: Executor, setup: TaskSetup, index: number): Promise<MapSummary> {
  const { runtime, emit } = executor
  const { schema, from, ...functions } = await loadExports(executor, setup)
  let entries = 0
  const write: WriteRun = async (batches) => {
    for await (const batch of batches) {
      for (const { key, json } of batch)
        emit(`k${encodeKey(key)}\t${encodePosition(index, entries++)}\t${json}`)
    }
    return { text: '' }
  }
  const source = (await from?.fileSource()) ?? executorDisk(runtime)
  const { input, ranges } = await executor.inputOf(index)
  const { signal } = new AbortController()
  // Only what a scan needs. No block is read, because every run is empty.
  const scanning = { disk: runtime.disk, source, schema, signal, pause: () => undefined }
  const attempt = { ...scanning, readPage: async (_page) => ranges } as Attempt
  const context = { attempt, functions, write } as TaskContext
  const { counts } = await runMapTask(runtime, context, {
    split: { input, page: index },
    partitions: 1,
  })
  return { counts, entries }
}

/** The client has listed the files on its own disk. */
function executorDisk({ disk, identity }: Runtime): FileSource {
  const source = diskSource(disk)
  return {
    ...source,
    async read(file, position, length) {
      const bytes = await source.read(file, position, length)
      if (bytes !== undefined) return bytes
      const executor = `the Spark executor on ${identity.machine}`
      const problem = (await disk.stat(file.path))
        ? `has another size or modification time for ${executor} than the client saw`
        : `was found by the client, but ${executor} does not have it`
      throw new ConfigurationError(
        `${file.path} ${problem}; input files are not sent to Spark, so expected them unchanged on a shared file system, or in a bucket given by the option from`,
        { details: { file: file.path } },
      )
    },
  }
}

async function reducePartition(executor: Executor, setup: TaskSetup): Promise<void> {
  const { emit } = executor
  const lines = executor.lines[Symbol.asyncIterator]()
  let entries = 0
  /** Leaving it early does not close the input, so the summaries of maps still pass after a failure. */
  async function* pairs(): AsyncGenerator<Entry[]> {
    for (let next = await lines.next(); !next.done; next = await lines.next()) {
      const batch: Entry[] = []
      for (const line of next.value) {
        const tab = line.indexOf('\t')
        if (line[0] !== 'k') emit(line)
        else batch.push({ key: decodeKey(line.slice(1, tab)), json: line.slice(tab + 1) })
      }
      entries += batch.length
      yield batch
    }
  }
  async function reduceAll(): Promise<ReduceSummary> {
    let results = 0
    for await (const batch of reduceEntries(await loadExports(executor, setup), pairs())) {
      for (const { key, json } of batch) {
        emit(`k${encodeKey(key)}\t${json}`)
        results += 1
      }
    }
    return { entries, results }
  }
  const summary = await reduceAll().catch(toPermanentFailure)
  // After a failure, the rest of the input is still read, for the summaries in it.
  for await (const _ of pairs());
  emit(`r\t${JSON.stringify(summary)}`)
}
