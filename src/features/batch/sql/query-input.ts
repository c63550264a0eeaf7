/**
 * A query as the input of a program that scans splits, such as a training. The query runs once and its rows are stored, so every
 * pass sees the same rows, and all processes share the passes.
 */
import { ConfigurationError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { ObjectStorage } from '../../../core/ports/data/object-store.ts'
import type { InputCounts } from '../input/input-counts.ts'
import type { TaskInput } from '../input/pages.ts'
import type { Split } from '../input/splits.ts'
import { createBlockStore } from '../map-reduce/block-store.ts'
import type { ComputationDefinition } from '../tasks/definition.ts'
import type { ComputationProgram, RunningComputation } from '../tasks/types.ts'
import {
  createRowCleaner,
  type QueryWork,
  requireShuffle,
  runQueryStage,
  runQueryTask,
  toStoredQuery,
} from './query-task.ts'
import type { SqlEngine, SqlStatement } from './sql-engine.ts'
import { requireEngine } from './statement.ts'
import { readRows, type StoredRows } from './stored-rows.ts'

/** A query whose rows are the records of a training. */
export interface SqlInput extends SqlStatement {
  /**
   * How many bad rows are skipped and counted. One more fails the job. Range: 0 or more.
   * @defaultValue 0
   */
  readonly skipMax?: number
}

export interface QueryInputOptions {
  /**
   * Runs the query of a job whose input is `{ sql, parameters }`: `duckdb(instance)` or `spark(url)`.
   * @defaultValue none, and the input must be files
   */
  readonly engine?: SqlEngine
  /**
   * Stores the rows of such a query while the job runs. All processes must share it; the default works for one machine and one
   * working directory.
   * @defaultValue `.holdfast/shuffle`
   */
  readonly shuffle?: ObjectStorage
}

/** `start` and `end` count blocks. */
type RowSplit = Split & { readonly rows?: StoredRows }

const blocksPerSplit = 16
const splitsMax = 4_096

const inputNames = optionNames<SqlInput>(
  { sql: true, parameters: true, skipMax: true },
  { params: 'parameters', values: 'parameters', args: 'parameters' },
)

export function withQueryInput<
  Work extends { readonly split: TaskInput },
  Stored extends InputCounts,
  End,
>(
  definition: ComputationDefinition,
  { engine, shuffle }: QueryInputOptions,
  program: Pick<ComputationProgram<Work, Stored, End>, 'coordinate' | 'perform' | 'toResult'>,
): ComputationProgram<Work | QueryWork, Stored, End> {
  const { node, kind, name } = definition
  const subject = `the ${kind} "${name}"`
  if (engine !== undefined) requireEngine(`engine of ${subject}`, engine)
  requireShuffle(`shuffle of ${subject}`, shuffle)
  const { discard, sweep } = createRowCleaner(node, shuffle)
  function getEngine(): SqlEngine {
    if (engine !== undefined) return engine
    throw new ConfigurationError(
      `the input of ${subject} is a query; expected the option engine in every process`,
    )
  }
  return {
    queryOf(input) {
      if (typeof input !== 'object' || input === null || !('sql' in input)) return undefined
      getEngine()
      checkOptionNames(node, `a query of ${subject}`, input, inputNames)
      const query = toStoredQuery(input as SqlInput)
      if (!query.writes) return query
      throw new InvalidArgumentError(`the input of ${subject} may write; expected a query`)
    },
    async coordinate(computation) {
      const { input } = computation.plan
      if (input.format !== 'sql') return program.coordinate(computation as RunningComputation<Work>)
      return program.coordinate({
        ...computation,
        splits: splitRows(await runQueryStage(computation), input.skipMax),
      })
    },
    perform(work, attempt) {
      if ('query' in work)
        return runQueryTask({ definition, engine: getEngine(), shuffle }, work, attempt)
      const { rows, start, end } = work.split as RowSplit
      if (rows === undefined) return program.perform(work, attempt)
      const batches = readRows(createBlockStore(node, shuffle, attempt.jobKey), rows, start, end)
      return program.perform(work, { ...attempt, batches })
    },
    toResult: program.toResult,
    ...(engine && { discard, sweep: (jobKey) => sweep(jobKey, undefined) }),
  }
}

/** They look like the splits of one file, so a bad row is reported with its number in the result. */
function splitRows(rows: StoredRows, skipMax: number): RowSplit[] {
  const step = Math.max(blocksPerSplit, Math.ceil(rows.blocks / splitsMax))
  const input = { format: 'jsonLines', files: 'query', skipMax, splitBytes: step } as const
  const file = { path: 'query', sizeBytes: rows.blocks, revision: rows.prefix }
  const splits: RowSplit[] = []
  for (let start = 0; start < rows.blocks; start += step)
    splits.push({ input, file, start, end: Math.min(start + step, rows.blocks), rows })
  return splits
}
