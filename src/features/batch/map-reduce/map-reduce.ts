/**
 * MapReduce (Dean and Ghemawat, 2004). All started processes map the records of files to pairs, and reduce the values of each
 * key.
 *
 * The result equals that of one loop over the files in path order, even if processes crash. `reduce` receives the values of a
 * key in that order, and results are sorted by key.
 */

import {
  CapabilityMissingError,
  CorruptDataError,
  InvalidArgumentError,
} from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { ObjectStorage } from '../../../core/ports/data/object-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { createInputCounter, type InputCounts } from '../input/input-counts.ts'
import type { TaskInput } from '../input/pages.ts'
import { requireSynchronous } from '../input/synchronous.ts'
import type { SparkEngine } from '../spark/spark.ts'
import { onSpark } from '../spark-map-reduce/on-spark.ts'
import { createComputationPart } from '../tasks/computation-part.ts'
import { type ComputationDefinition, defineComputation } from '../tasks/definition.ts'
import type { ComputationProgram, JobOptions, Jobs, RunningComputation } from '../tasks/types.ts'
import { createBlockStore } from './block-store.ts'
import { type MapOutput, type MapWork, runMapTask } from './map-task.ts'
import { type ReduceOutput, type ReduceWork, runReduceTask } from './reduce-task.ts'
import { createRunWriter, mergeRuns, type SortedRun } from './sorted-runs.ts'
import { parseValue } from './value-text.ts'
import type { UserFunctions } from './values.ts'

/** Values and results are JSON, and may hold a `bigint`. `NaN` or a `Date` is an error, and is never changed silently. */
export interface MapReduceOptions<Item, Value, Result> extends JobOptions<Item> {
  /**
   * Returns the `[key, value]` pairs of a record; a throw makes it a bad record. A URL names a module that exports `map`,
   * which then runs in a worker thread.
   */
  readonly map: ((item: Item) => Iterable<readonly [key: string, value: Value]>) | URL
  /** Merges adjacent values of a key before the shuffle. It runs any number of times, so it must be associative. */
  readonly combine?: (key: string, values: Iterable<NoInfer<Value>>) => NoInfer<Value>
  /** Returns the result of a key. Without `combine`, the values of one key are limited to 64 MiB of JSON. */
  readonly reduce: (key: string, values: Iterable<Value>) => Result
  /**
   * Stores intermediate pairs and results. All processes must share it; the default works for one machine and one working
   * directory.
   * @defaultValue `.holdfast/shuffle`
   */
  readonly shuffle?: ObjectStorage
  /**
   * Runs the job on a Spark cluster: `spark(url)`. `map` must be the URL of a module that also exports `reduce`, and
   * `combine`, `schema` and `from` if they are given. It is sent with what it imports, so executors need only Node.js and
   * access to the input.
   * @defaultValue the started processes
   */
  readonly engine?: SparkEngine
}

/** Can be read any number of times, until `retainMs` after the end of the job. */
export interface Results<Result>
  extends AsyncIterable<readonly [key: string, result: Result]>,
    InputCounts {}

interface StoredResults extends InputCounts {
  readonly jobKey: string
  readonly runs: readonly SortedRun[]
}

type Work = (MapWork | ReduceWork) & { readonly machine: string }

const splitsPerPartition = 8
const partitionsMax = 32
const lossesMax = 5

const mapReduceNames = optionNames<MapReduceOptions<unknown, unknown, unknown>>(
  {
    schema: true,
    version: true,
    from: true,
    concurrency: true,
    ttlMs: true,
    timeoutMs: true,
    retainMs: true,
    map: true,
    combine: true,
    reduce: true,
    shuffle: true,
    engine: true,
  },
  { combiner: 'combine', mapper: 'map', reducer: 'reduce' },
)

/**
 * Defines a MapReduce batch job over files, shared among all started processes.
 *
 * The result equals that of one loop over the files, even if processes crash. Your functions may run more than once, so
 * they must be synchronous, deterministic and free of side effects.
 * @param name 1 to 80 characters.
 *
 * @example
 * const revenue = mapReduce(node, 'revenue', {
 *   map: (sale: { sku: string; cents: number }) => [[sale.sku, sale.cents]],
 *   reduce: (_sku, cents: Iterable<number>) => [...cents].reduce((total, one) => total + one),
 * })
 * for await (const [sku, cents] of await revenue.run(jsonLines('sales-*.jsonl'))) console.log(sku, cents)
 */
export function mapReduce<Item, Value, Result>(
  node: HoldfastNode,
  name: string,
  options: MapReduceOptions<Item, Value, Result>,
): Jobs<Results<Result>> {
  const definition = defineComputation(node, 'map-reduce', name, options)
  const { map, combine, reduce, shuffle } = options
  const of = `of the map-reduce "${name}"`
  checkOptionNames(node, `the map-reduce "${name}"`, options, mapReduceNames)
  if (!(map instanceof URL)) requireSynchronous(`map ${of}`, map)
  else if (!node.runtime.startThread) {
    throw new CapabilityMissingError(
      `map ${of} is a URL, and this runtime has no threads; expected the function`,
    )
  }
  if (combine !== undefined) requireSynchronous(`combine ${of}`, combine)
  requireSynchronous(`reduce ${of}`, reduce)
  if (shuffle !== undefined && typeof shuffle?.objectStore !== 'function') {
    throw new InvalidArgumentError(
      `shuffle ${of} is ${shownValue(shuffle)}; expected what files() or s3() returns`,
    )
  }
  const local = createProgram<Result>(definition, options as UserFunctions, shuffle)
  const program = onSpark(definition, options, local)
  return node.part('map-reduce', name, options, () => createComputationPart(definition, program))
}

function createProgram<Result>(
  definition: ComputationDefinition,
  functions: UserFunctions,
  shuffle: ObjectStorage | undefined,
): ComputationProgram<Work, StoredResults, Results<Result>> {
  const { node } = definition
  return {
    coordinate: (computation) => coordinate(definition, computation),
    perform(work, attempt) {
      const blocks = createBlockStore(node, shuffle, attempt.jobKey, work.machine)
      const context = { attempt, functions, blocks, write: createRunWriter(blocks, attempt) }
      return 'split' in work
        ? runMapTask(node.runtime, context, work)
        : runReduceTask(context, work)
    },
    toResult: ({ jobKey, runs, ...counts }) => ({
      ...counts,
      async *[Symbol.asyncIterator]() {
        for await (const entries of mergeRuns(createBlockStore(node, shuffle, jobKey), runs)) {
          for (const { key, json } of entries) yield [key, parseValue(json)]
        }
      },
    }),
    discard: ({ jobKey, id }) =>
      createBlockStore(node, shuffle, jobKey).remove((block) => block.startsWith(id)),
    sweep(jobKey, kept) {
      const prefixes = kept?.runs.flatMap((run) => ('prefix' in run ? run.prefix : [])) ?? []
      return createBlockStore(node, shuffle, jobKey).remove(
        (block) => !prefixes.some((prefix) => block.startsWith(prefix)),
      )
    },
  }
}

async function coordinate(
  { node, name }: ComputationDefinition,
  computation: RunningComputation<Work>,
): Promise<StoredResults> {
  const { id, splits } = computation
  const { key: jobKey, machine } = computation.plan
  const partitions = Math.min(partitionsMax, Math.ceil(splits.length / splitsPerPartition))
  const maps = splits.map((split) => ({ split, partitions, machine }))
  const reduces = Array.from({ length: partitions }, (_, partition) => ({
    partition,
    maps: maps.length,
    machine,
  }))
  for (let losses = 0; losses < lossesMax; losses++) {
    const counter = createInputCounter()
    await computation.stage<MapOutput>('map', maps, ({ counts }, index) =>
      counter.add(splits[index] as TaskInput, counts),
    )
    const runs: SortedRun[] = []
    const lostByPartition = new Map<number, readonly number[]>()
    await computation.stage<ReduceOutput>('reduce', reduces, (output, partition) => {
      if ('lost' in output) lostByPartition.set(partition, output.lost)
      else runs.push(output.run)
    })
    if (lostByPartition.size === 0) return { ...counter.total, jobKey, runs }
    const lost = new Set([...lostByPartition.values()].flat())
    node.observer.event('mapOutputLost', { name, id, tasks: lost.size })
    await computation.reset('map', lost)
    await computation.reset('reduce', lostByPartition.keys())
  }
  throw new CorruptDataError(
    `the output of map tasks was lost ${lossesMax} times; expected a shuffle that all processes share`,
  )
}
