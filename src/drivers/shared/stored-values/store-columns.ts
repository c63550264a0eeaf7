/**
 * The columns in which the SQL drivers keep the values of queues, logs and jobs.
 *
 * Key rotation and erasure scan these columns with `table-scan.ts`. Each entry names a table, its unique key and the
 * column. `placeOf` turns the row's `names` into the value's place, such as `['queue', name, id, key]`. It must give
 * the same place as the feature that wrote the value.
 */
import { baseQueueName } from '../../../core/ports/data/encryption.ts'
import type { StoredValues } from '../../../core/ports/data/stored-values.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { Stores } from '../../../core/ports/driver.ts'
import type { SqlDialect } from '../../../core/ports/transaction.ts'
import { scopeOf } from '../names.ts'
import { inputPlace } from './job-places.ts'
import { postgresJournalValues } from './postgres-journals.ts'
import { columnValues, stripPrefix, type ValueColumn } from './table-scan.ts'

/** Gives the three stores their `storedValues`. */
export function attachStoredValues(
  { queues, logs, jobs }: Pick<Stores, 'queues' | 'logs' | 'jobs'>,
  database: DatabaseStore,
  namespace: string,
): void {
  const attach = (store: object, columnsOf: typeof queueColumns) =>
    Object.assign(store, {
      storedValues: columnValues(database, columnsOf(database.dialect, namespace)),
    })
  attach(queues, queueColumns)
  attach(logs, logColumns)
  Object.assign(jobs, { storedValues: jobValues(database, namespace) })
}

/** The namespace and name of the queue or log that a row belongs to, joined by `separatorOf`. */
const ownerSql = (dialect: SqlDialect, kind: 'queue' | 'log'): string =>
  `(SELECT ${dialect === 'sqlite' ? 'o.namespace || char(1) || ' : ''}o.name FROM holdfast_${kind} o WHERE o.id = t.${kind})`

/** SQLite stores the two apart, so there `shop` cannot be mistaken for `shop:eu`. */
const separatorOf = (dialect: SqlDialect): string => (dialect === 'sqlite' ? '\u0001' : ':')

const keyColumn = (dialect: SqlDialect): string => (dialect === 'mysql' ? 't.lane' : 't.key')

function queueColumns(dialect: SqlDialect, namespace: string): readonly ValueColumn[] {
  const owner = ownerSql(dialect, 'queue')
  const placeIn =
    (kind: string) =>
    (queue: string, ...rest: string[]) => {
      const name = stripPrefix(namespace + separatorOf(dialect), queue)
      return name === undefined ? undefined : [kind, baseQueueName(name), ...rest]
    }
  const messages = {
    table: 'holdfast_queue_message',
    keys: [dialect === 'sqlite' ? 'number' : 'row_id'],
  }
  const bodies = {
    ...messages,
    column: 'body',
    names: [owner, 't.id', keyColumn(dialect)],
    placeOf: placeIn('queue'),
  }
  const reason = { column: 'reason', names: [owner], placeOf: placeIn('reason') }
  const keys = ['queue', dialect === 'mysql' ? 'name' : 'key']
  // Parked keys come before dead letters, because their reason is copied to each later message.
  if (dialect === 'sqlite') {
    const parked = { ...reason, table: 'holdfast_queue_parked', keys }
    return [bodies, parked, { ...reason, table: 'holdfast_queue_dead', keys: ['position'] }]
  }
  const parked = { ...reason, table: 'holdfast_queue_key', keys, column: 'parked' }
  return [bodies, parked, { ...reason, ...messages }]
}

function logColumns(dialect: SqlDialect, namespace: string): readonly ValueColumn[] {
  const keys = {
    sqlite: ['log', 'partition', 'number'],
    postgres: ['log', 'partition', 'xid', 'number'],
    mysql: ['log', 'part', 'seq'],
  }[dialect]
  return [
    {
      table: 'holdfast_log_entry',
      keys,
      column: 'body',
      names: [ownerSql(dialect, 'log'), 't.id', keyColumn(dialect)],
      placeOf(log, id, key) {
        const name = stripPrefix(namespace + separatorOf(dialect), log)
        return name === undefined ? undefined : ['log', name, id, key]
      },
    },
  ]
}

function jobValues(database: DatabaseStore, namespace: string): StoredValues {
  const { dialect } = database
  const prefix = scopeOf(namespace, '')
  // Postgres wraps the scope as `LENGTH:SCOPE:`.
  const nameOf = (scope: string) =>
    stripPrefix(prefix, dialect === 'postgres' ? scope.slice(scope.indexOf(':') + 1, -1) : scope)
  const placeOf =
    (field: string) =>
    (scope: string, id: string, meta = '{}') => {
      const name = nameOf(scope)
      if (name === undefined) return undefined
      return field === 'input' ? inputPlace(name, id, meta) : ['job', name, id, field]
    }
  const keys = { sqlite: ['seq'], postgres: ['key'], mysql: ['scope', 'id'] }[dialect]
  const fields = ['input', 'progress', 'result'].map((column) => ({
    table: 'holdfast_job',
    keys,
    column,
    placeOf: placeOf(column),
    names: ['t.scope', 't.id', 't.meta'],
  }))
  const jobColumn = (column: string) =>
    `(SELECT j.${column} FROM holdfast_job j WHERE j.seq = t.job)`
  const journals = { table: 'holdfast_job_entry', keys: ['job', 'position'] }
  const entryColumn = { column: 'value', placeOf: placeOf('entry') }
  const output = outputColumns[dialect].map((column) => ({ ...column, ...entryColumn }))
  const scans = [
    columnValues(database, [...fields, ...output]),
    dialect === 'postgres'
      ? postgresJournalValues(database, entryColumn.placeOf)
      : columnValues(database, [
          { ...journals, ...entryColumn, names: ['scope', 'id'].map(jobColumn) },
        ]),
  ]
  return async function* (current) {
    for (const scan of scans) yield* scan(current)
  }
}

const outputColumns: Record<SqlDialect, readonly Omit<ValueColumn, 'column' | 'placeOf'>[]> = {
  sqlite: [
    {
      table: 'holdfast_job_output',
      keys: ['scope', 'job', 'position'],
      names: ['t.scope', 't.job'],
    },
  ],
  postgres: [
    {
      table: 'holdfast_job_output',
      keys: ['job', 'position'],
      names: ['scope', 'id'].map(
        (column) => `(SELECT j.${column} FROM holdfast_job j WHERE j.key = t.job)`,
      ),
    },
  ],
  mysql: [
    {
      table: 'holdfast_job_output_value',
      keys: ['output_id', 'position'],
      names: ['job_scope', 'job_id'].map(
        (column) =>
          `(SELECT o.${column} FROM holdfast_job_output o WHERE o.output_id = t.output_id)`,
      ),
    },
  ],
}
