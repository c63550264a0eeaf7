/**
 * The options with which `holdfast console` and `holdfast work` name a store.
 */
import type { NodePort } from '../../../core/ports/driver.ts'
import type { RecordPort } from '../../../core/ports/record-ports.ts'
import { type Option, optional } from '../command-line/option.ts'
import { text } from '../command-line/value-kinds.ts'

export const storeForms = 'postgres://…, mysql://…, mariadb://…, redis://… or a SQLite file'

type Name = 'namespace' | 'schema' | 'queues' | 'jobs' | 'database' | 'engine'

export interface StoreValues
  extends Readonly<Record<'store' | 'namespace' | 'schema' | 'engine', string | undefined>>,
    Readonly<Partial<Record<NodePort, string | undefined>>> {}

export const storeOptions: Readonly<Record<Name, Option<string | undefined>>> = {
  namespace: optional(text('NAME', 100), 'the namespace (default: the only one in the store)'),
  schema: optional(text('NAME', 63), 'the Postgres schema of the tables'),
  queues: optional(
    text('URL'),
    'the engine of queues, if it is another; also amqp://… or nats://…',
  ),
  jobs: optional(text('URL'), 'the engine of jobs and workflows, if it is another'),
  database: optional(text('URL'), 'the database of outboxes, if it is another'),
  engine: optional(
    text('MODULE'),
    'in place of the store: a JavaScript module that exports a driver as "otherwise", and others by port',
  ),
}

export const leasesOption: Option<string | undefined> = optional(
  text('URL'),
  'the engine of locks and elections, if it is another',
)

/** For commands that read all stored data. */
export const recordPortOptions: Readonly<Record<RecordPort, Option<string | undefined>>> = {
  sessions: optional(text('URL'), 'the engine of sessions, if it is another'),
  stores: optional(text('URL'), 'the engine of stores, if it is another'),
  idempotency: optional(text('URL'), 'the engine of idempotency keys, if it is another'),
  counters: optional(text('URL'), 'the engine of counters, if it is another'),
}

type OtherPort = 'records' | 'logs' | 'cache' | 'rates' | 'search' | 'leases'

/** For commands that visit every engine. */
export const portOptions: Readonly<Record<OtherPort | RecordPort, Option<string | undefined>>> = {
  records: optional(text('URL'), 'the engine of sagas and other records, if it is another'),
  logs: optional(text('URL'), 'the engine of topics, if it is another'),
  cache: optional(text('URL'), 'the engine of caches, if it is another'),
  rates: optional(text('URL'), 'the engine of rate limits, if it is another'),
  search: optional(text('URL'), 'the engine of search indexes, if it is another'),
  leases: leasesOption,
  ...recordPortOptions,
}

export const storeNotes: string =
  'Without a store it takes HOLDFAST_STORE from the environment, which keeps a password out of the process list, or else the file in .holdfast. ' +
  'HOLDFAST_SECRETS has the secrets of the application, separated by commas. It creates no database, and runs no migration on a server.'
