/**
 * The SQL engine on DuckDB, in this process. Each statement has a connection of its own, and DuckDB's threads do the work.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  CancelledError,
  ConfigurationError,
  InvalidArgumentError,
  isHoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { requireOptions, requireText } from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import { classifyEffects, firstKeyword } from '../sql/effects.ts'
import { notify } from '../sql/listeners.ts'
import type { SqlEngine, SqlQueryOptions, SqlRow, SqlStatement } from '../sql/sql-engine.ts'
import { requireStatement } from '../sql/statement.ts'
import type { DuckdbConnection, DuckdbInstance, DuckdbResult } from './duckdb-client.ts'
import { bindAll, runSql } from './duckdb-parameters.ts'
import { createChunkReader } from './duckdb-values.ts'

/** The options of `duckdb`. */
export interface DuckdbOptions {
  /**
   * The time zone of statements, as an IANA name. It is not that of the machine, so that every process gives the same answer.
   * @defaultValue `'UTC'`
   */
  readonly timeZone?: string
}

const duckdbNames = optionNames<DuckdbOptions>({ timeZone: true })
const pollEveryMs = 250

/**
 * A SQL engine that runs statements in this process, on your instance of `@duckdb/node-api`. You close the instance.
 *
 * @example
 * const reports = sqlJob(node, 'reports', { engine: duckdb(duckdbInstance) })
 * const rows = await reports.run("select sku, sum(cents) as cents from 'sales-*.csv' group by sku")
 */
export function duckdb(instance: DuckdbInstance, options: DuckdbOptions = {}): SqlEngine {
  if (typeof instance?.connect !== 'function') {
    throw new InvalidArgumentError(
      'duckdb() got no instance; expected await DuckDBInstance.create() of @duckdb/node-api',
    )
  }
  requireOptions('options of duckdb()', options)
  const { timeZone = 'UTC' } = options
  requireText('timeZone of duckdb()', timeZone, 100)
  requireKnownOptions('duckdb()', options, duckdbNames)
  return {
    query: (statement, queryOptions = {}) => query(instance, timeZone, statement, queryOptions),
  }
}

async function* query(
  instance: DuckdbInstance,
  timeZone: string,
  statement: SqlStatement,
  options: SqlQueryOptions,
): AsyncGenerator<SqlRow[]> {
  requireStatement(statement)
  const { sql, parameters } = statement
  const { signal } = options
  const writes = classifyEffects(sql) !== 'none'
  function throwIfAborted(): void {
    if (signal?.aborted)
      throw new CancelledError('the statement was interrupted', { cause: signal.reason })
  }
  throwIfAborted()
  const connection = await instance.connect().catch((cause: unknown) => {
    throw new UnavailableError(`DuckDB gave no connection: ${errorMessage(cause)}`, { cause })
  })
  const unwatch = watch(connection, options)
  let phase: Phase = 'preparing'
  let result: DuckdbResult | undefined
  try {
    const { canStream } = await configure(connection, timeZone, options)
    const prepared = await connection.prepare(sql)
    await bindAll(connection, prepared, parameters)
    throwIfAborted()
    phase = 'running'
    // A write is not streamed, so that it has committed before its first row is read.
    result = await (canStream && !writes ? prepared.stream() : prepared.run())
    phase = 'finished'
    const readRows = createChunkReader(result)
    for (
      let chunk = await result.fetchChunk();
      chunk?.rowCount;
      chunk = await result.fetchChunk()
    ) {
      yield readRows(chunk)
      if (!writes) throwIfAborted()
    }
    // An interrupted stream must never pass for a complete one.
    if (!writes) throwIfAborted()
  } catch (error) {
    throw translateDuckdbError(error, sql, phase)
  } finally {
    unwatch()
    result?.closeSync?.()
    connection.closeSync()
  }
}

/** Before 2.0 the client ends a stream that fails as if it were complete, so there DuckDB must hold the whole result. */
async function configure(
  connection: DuckdbConnection,
  timeZone: string,
  { progress }: SqlQueryOptions,
): Promise<{ canStream: boolean }> {
  const settingsSql =
    "select version(), current_setting('TimeZone'), current_setting('lock_configuration')"
  const chunk = await (await runSql(connection, settingsSql)).fetchChunk()
  const [version, zone, isLocked] = [0, 1, 2].map((column) => chunk?.getColumnValues(column)[0])
  if (zone !== timeZone && !(zone === 'Etc/UTC' && timeZone === 'UTC')) {
    if (isLocked) {
      throw new ConfigurationError(
        `DuckDB's configuration is locked with the time zone ${zone}; expected the same as timeZone of duckdb(), which is ${timeZone}`,
      )
    }
    await runSql(connection, `set session TimeZone = '${timeZone.replaceAll("'", "''")}'`)
  }
  if (progress && !isLocked) {
    await runSql(connection, 'set enable_progress_bar = true')
    await runSql(connection, 'set enable_progress_bar_print = false')
  }
  return { canStream: !/^v[01]\./.test(`${version}`) }
}

/**
 * Reports progress and forwards an abort until the returned function is called. The interrupt is repeated, because DuckDB
 * ignores one that arrives before the statement starts.
 */
function watch(connection: DuckdbConnection, { signal, progress }: SqlQueryOptions): () => void {
  const interrupt = (): void => connection.interrupt()
  const timer = setInterval(() => {
    if (signal?.aborted) return interrupt()
    const { percentage } = connection.progress
    if (percentage >= 0) notify(progress, Math.min(100, percentage))
  }, pollEveryMs).unref()
  signal?.addEventListener('abort', interrupt)
  return () => {
    clearInterval(timer)
    signal?.removeEventListener('abort', interrupt)
  }
}

/** `finished`: the statement has run, and its rows are being read. */
type Phase = 'preparing' | 'running' | 'finished'

const transactional = new Set('insert update delete merge create drop alter truncate'.split(' '))
/** After these DuckDB itself may not know what was committed. */
const severe = /^(FATAL|INTERNAL|IO|HTTP|Network|Connection)$/i
const transient = /^(Out of Memory|Transaction(Context)?|FATAL|INTERNAL|Network|Connection)$/i
const transientIo = /HTTP (408|429|5\d\d)|connection|timed? ?out|no space|could not set lock/i

/**
 * The outcome of an error of DuckDB. Its client gives only a message, which begins with the type: `Binder Error: …`. A statement
 * runs in a transaction of its own, so a failure rolls back changes to tables, but not files that it has written.
 */
export function translateDuckdbError(cause: unknown, sql: string, phase: Phase): Error {
  const text = errorMessage(cause)
  const [, type = ''] = /^([A-Za-z ]+) Error: /.exec(text) ?? []
  const message = isHoldfastError(cause) ? text : `DuckDB: ${text}`
  if (phase !== 'preparing' && classifyEffects(sql) !== 'none') {
    const isRolledBack = type !== '' && !severe.test(type) && transactional.has(firstKeyword(sql))
    if (phase === 'finished' || !isRolledBack) return new OutcomeUnknownError(message, { cause })
  }
  if (isHoldfastError(cause)) return cause
  if (type === 'INTERRUPT') return new CancelledError('the statement was interrupted', { cause })
  if (transient.test(type) || (/^(IO|HTTP)$/.test(type) && transientIo.test(text)))
    return new UnavailableError(message, { cause })
  return new InvalidArgumentError(message, { cause })
}
