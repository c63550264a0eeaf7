/**
 * A map-reduce on Spark: the whole job is one task, which runs one statement. The job's code goes with it as an artifact.
 * The statement starts the map tasks on the executors, sorts the pairs by key and position, and gives each partition to a reduce
 * task.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { ConfigurationError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { ObjectStorage } from '../../../core/ports/data/object-store.ts'
import type { InputCounts } from '../input/input-counts.ts'
import type { TaskInput } from '../input/pages.ts'
import { createBlockStore } from '../map-reduce/block-store.ts'
import {
  compactRuns,
  createRunWriter,
  fanInMax,
  type SortedRun,
  type TaskContext,
} from '../map-reduce/sorted-runs.ts'
import type { SparkEngine } from '../spark/spark.ts'
import type { SparkQueryOptions } from '../spark/spark-execution.ts'
import { observeQuery } from '../sql/query-task.ts'
import type { SqlStatement } from '../sql/sql-engine.ts'
import type { ComputationDefinition } from '../tasks/definition.ts'
import { taskInputsOf } from '../tasks/plan.ts'
import type {
  Attempt,
  ComputationPlan,
  ComputationProgram,
  RunningComputation,
} from '../tasks/types.ts'
import { type SparkResults, storeResults } from './spark-results.ts'
import type { MapInput, TaskSetup } from './task-lines.ts'

interface Options {
  readonly engine?: SparkEngine
  readonly shuffle?: ObjectStorage
  readonly map: unknown
  readonly combine?: unknown
  readonly reduce: unknown
  readonly schema?: unknown
  readonly from?: unknown
}

interface SparkWork {
  readonly onSpark: ComputationPlan
  readonly jobId: string
}

interface StoredResults extends InputCounts {
  readonly jobKey: string
  readonly runs: readonly SortedRun[]
}

const optionalExports = ['combine', 'schema', 'from'] as const
/** The shell's codes for a program that cannot be run. The command uses the first if Holdfast does not load. */
const cannotStart = /exited with status 12[67]\b/

/** @returns `local`, but its jobs run on Spark if the options name it. @throws {InvalidArgumentError} */
export function onSpark<Work extends object, End>(
  definition: ComputationDefinition,
  options: Options,
  local: ComputationProgram<Work, StoredResults, End>,
): ComputationProgram<Work | SparkWork, StoredResults, End> {
  const { engine, map } = options
  const subject = `the map-reduce "${definition.name}"`
  if (engine !== undefined && typeof engine?.executorNode !== 'string')
    throw new InvalidArgumentError(
      `engine of ${subject} is not Spark; expected what spark() returns`,
    )
  if (engine !== undefined && !(map instanceof URL)) {
    throw new InvalidArgumentError(
      `map of ${subject} is a function, which cannot be sent to Spark; expected the URL of a module that exports map and reduce`,
    )
  }
  const mixedEnginesError = () =>
    new ConfigurationError(
      `only some processes of ${subject} have the option engine; expected a new version when it is added or removed`,
    )
  return {
    ...local,
    async coordinate(computation) {
      if (engine === undefined || computation.splits.length === 0)
        return local.coordinate(computation as RunningComputation<Work>)
      const outputs: Partial<SparkResults>[] = []
      const work = { onSpark: computation.plan, jobId: computation.id }
      await computation.stage<SparkResults>('spark', [work], (output) => outputs.push(output))
      const { counts, runs } = outputs[0] ?? {}
      if (counts === undefined || runs === undefined) throw mixedEnginesError()
      return { ...counts, jobKey: computation.plan.key, runs }
    },
    async perform(work, attempt) {
      if (!('onSpark' in work)) return local.perform(work, attempt)
      if (engine === undefined) throw mixedEnginesError()
      return runSparkTask(definition, { ...options, engine }, work, attempt)
    },
  }
}

async function runSparkTask(
  definition: ComputationDefinition,
  options: Options & { readonly engine: SparkEngine },
  { onSpark: plan, jobId }: SparkWork,
  attempt: Attempt,
): Promise<SparkResults> {
  const { engine, shuffle } = options
  const { loadModule, packJob } = await import('../spark/task-command.ts')
  const { href: moduleUrl } = options.map as URL
  const uses = optionalExports.filter((name) => options[name] !== undefined)
  requireExports(moduleUrl, await loadModule(moduleUrl), options)
  const splits = taskInputsOf(plan)
  const tasks: string[] = []
  for (const split of splits) tasks.push(JSON.stringify(await toMapInput(split, attempt)))
  const peers = [
    ...(plan.input.format === 'parquet' ? ['hyparquet', 'hyparquet-compressors'] : []),
    ...(options.from === undefined ? [] : ['@aws-sdk/client-s3']),
  ]
  const { artifacts, commandOf } = await packJob({ moduleUrl, uses, peers, tasks })
  const statement = buildStatement(splits.length, (phase) => commandOf(engine.executorNode, phase))
  const observed = observeQuery(definition, jobId, attempt).options
  const queryOptions: SparkQueryOptions = { ...observed, artifacts }
  const blocks = createBlockStore(definition.node, shuffle, attempt.jobKey, plan.machine)
  const write = createRunWriter(blocks, attempt)
  try {
    const batches = engine.query(statement, queryOptions)
    const { counts, runs } = await storeResults(batches, splits, write)
    return {
      counts,
      runs: await compactRuns({ attempt, blocks, write } as TaskContext, runs, fanInMax),
    }
  } catch (cause) {
    if (!cannotStart.test(errorMessage(cause))) throw cause
    throw new ConfigurationError(
      `a Spark executor could not start a task; expected "${engine.executorNode}" there, of version 20 or newer: ${errorMessage(cause)}`,
      { cause },
    )
  }
}

async function toMapInput(split: TaskInput, attempt: Attempt): Promise<MapInput> {
  if ('page' in split) return { input: split.input, ranges: await attempt.readPage(split.page) }
  const { input, ...range } = split
  return { input, ranges: [range] }
}

/** Executors use the module's exports, so an option that differs from its export would give another answer than locally. */
function requireExports(url: string, exported: Record<string, unknown>, options: Options): void {
  for (const name of ['reduce', ...optionalExports] as const) {
    const option = options[name]
    const actual = exported[name]
    if (option === undefined || option === actual) continue
    // A module can be loaded twice, as CommonJS and as an ES module. Objects cannot be compared then.
    if (typeof option === 'function' ? `${option}` === `${actual}` : actual !== undefined) continue
    throw new ConfigurationError(
      `the option ${name} is not what ${url} exports as ${name}; expected it to be imported from that module, which Spark's executors load`,
    )
  }
}

function buildStatement(
  maps: number,
  commandOf: (phase: TaskSetup['phase']) => string,
): SqlStatement {
  const tabs = "row format delimited fields terminated by '\\t'"
  const sql = `
    select transform(k, v) ${tabs} using '${commandOf('reduce')}' as (k, v) ${tabs}
    from (
      select k, v from (
        select transform(id) ${tabs} using '${commandOf('map')}' as (k, position, v) ${tabs}
        from range(0, ${maps}, 1, ${maps})
      )
      distribute by k sort by k, position
    )`
  return { sql }
}
