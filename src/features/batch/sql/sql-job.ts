/**
 * A SQL job is a computation whose only task runs one statement on a SQL engine.
 *
 * The rows of a query come from one complete run, even if processes crash. A write runs at most once unless it is marked
 * idempotent. Its outcome can be unknown after a crash, a timeout or a cancellation.
 */

import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { ObjectStorage } from '../../../core/ports/data/object-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { InputCounts } from '../input/input-counts.ts'
import { createBlockStore } from '../map-reduce/block-store.ts'
import { createComputationPart } from '../tasks/computation-part.ts'
import { defineComputation } from '../tasks/definition.ts'
import type { ComputationProgram, JobOptions, Jobs } from '../tasks/types.ts'
import {
  createRowCleaner,
  type QueryContext,
  type QueryWork,
  requireShuffle,
  runQueryStage,
  runQueryTask,
  toStoredQuery,
} from './query-task.ts'
import type { SqlEngine, SqlRow, SqlStatement } from './sql-engine.ts'
import { requireEngine } from './statement.ts'
import { readRows, type StoredRows } from './stored-rows.ts'

/** The options of `sqlJob`. `concurrency` is the number of statements that this process runs at once. */
export interface SqlJobOptions extends Omit<JobOptions<unknown>, 'schema' | 'from'> {
  /** Runs the statements: `duckdb(instance)` or `spark(url)`. */
  readonly engine: SqlEngine
  /**
   * Stores the results. All processes must share it; the default works for one machine and one working directory.
   * @defaultValue `.holdfast/shuffle`
   */
  readonly shuffle?: ObjectStorage
}

/** The input of a SQL job. */
export interface SqlJobStatement extends SqlStatement {
  /**
   * Declares that a statement which writes is safe to repeat, as `create or replace` is. It is then retried after an unknown
   * outcome, possibly while the earlier run continues on the engine.
   * @defaultValue `false`
   */
  readonly idempotent?: boolean
}

/** The rows of a SQL job, in the engine's order. They can be read any number of times, until `retainMs` after its end. */
export interface SqlResults<Row = SqlRow> extends AsyncIterable<Row> {
  /** The number of rows. */
  readonly records: number
}

interface StoredResults extends InputCounts {
  readonly jobKey: string
  readonly rows: StoredRows
}

const sqlJobNames = optionNames<SqlJobOptions>({
  engine: true,
  shuffle: true,
  version: true,
  concurrency: true,
  ttlMs: true,
  timeoutMs: true,
  retainMs: true,
})

const statementNames = optionNames<SqlJobStatement>(
  { sql: true, parameters: true, idempotent: true },
  { params: 'parameters', values: 'parameters', args: 'parameters', text: 'sql' },
)

/**
 * Defines a batch job that runs a SQL statement on DuckDB or Spark, and stores its rows.
 *
 * A query is retried if the engine or the process fails. A statement that writes is not repeated after an unknown outcome,
 * unless it is marked `idempotent`.
 * @param name 1 to 80 characters.
 *
 * @example
 * const reports = sqlJob(node, 'reports', { engine: spark('sc://spark.internal') })
 * const rows = await reports.run({
 *   sql: 'select sku, sum(cents) as cents from sales where country = ? group by sku',
 *   parameters: ['NL'],
 * })
 * for await (const { sku, cents } of rows) console.log(sku, cents)
 */
export function sqlJob<Row = SqlRow>(
  node: HoldfastNode,
  name: string,
  options: SqlJobOptions,
): Jobs<SqlResults<Row>, string | SqlJobStatement> {
  const definition = defineComputation(node, 'sql-job', name, options)
  const { engine, shuffle } = options
  checkOptionNames(node, `the sql-job "${name}"`, options, sqlJobNames)
  requireEngine(`engine of the sql-job "${name}"`, engine)
  requireShuffle(`shuffle of the sql-job "${name}"`, shuffle)
  return node.part('sql-job', name, options, () =>
    createComputationPart<QueryWork, StoredResults, SqlResults<Row>, string | SqlJobStatement>(
      definition,
      createProgram({ definition, engine, shuffle }),
    ),
  )
}

function createProgram<Row>(
  context: QueryContext,
): ComputationProgram<QueryWork, StoredResults, SqlResults<Row>> {
  const { definition, shuffle } = context
  const { node, name } = definition
  const { discard, sweep } = createRowCleaner(node, shuffle)
  return {
    takesOnlyQueries: true,
    queryOf(input) {
      const statement = typeof input === 'string' ? { sql: input } : (input as SqlJobStatement)
      checkOptionNames(node, `a statement of the sql-job "${name}"`, statement, statementNames)
      return toStoredQuery(statement)
    },
    async coordinate(computation) {
      const rows = await runQueryStage(computation)
      return { records: rows.count, skipped: 0, badRecords: [], jobKey: computation.plan.key, rows }
    },
    perform: (work, attempt) => runQueryTask(context, work, attempt),
    toResult: ({ records, jobKey, rows }) => ({
      records,
      async *[Symbol.asyncIterator]() {
        for await (const batch of readRows(createBlockStore(node, shuffle, jobKey), rows))
          yield* batch as Row[]
      },
    }),
    discard,
    sweep: (jobKey, kept) => sweep(jobKey, kept?.rows),
  }
}
