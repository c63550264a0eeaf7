/**
 * The job store of MariaDB and MySQL beside open transactions, for tests.
 */
import { type Connection, createConnection, createPool, type PoolOptions } from 'mysql2/promise'
import { afterAll, beforeAll, describe, onTestFinished } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  type EngineServer,
  engineSuiteWith,
  mariadbServer,
  mysqlServer,
} from '../../../src/api/testing/engines.ts'
import { tellAll } from '../../../src/core/observability/observer.ts'
import type { Exchange, JobWrite } from '../../../src/core/ports/jobs/job-exchange.ts'
import type { BatchOptions, NewJob } from '../../../src/core/ports/jobs/job-store.ts'
import { join } from '../../../src/core/sql/join/join.ts'
import { driverOn } from './conformance.ts'

export const newJob = (id: string, rest: Partial<NewJob> = {}): NewJob => ({
  id,
  input: `of ${id}`,
  meta: '{}',
  group: '',
  priority: 0,
  delayMs: 0,
  hasParent: false,
  ...rest,
})
export const debounced = (id: string, key: string): NewJob =>
  newJob(id, { delayMs: 60_000, debounce: { key, delayMaxMs: 600_000 } })
export const takeOf = (limit: number, rest = {}) => ({
  lease: 'L',
  ttlMs: 60_000,
  pins: false,
  after: '',
  limit,
  ...rest,
})
export const end = (id: string, inMs = 60_000): JobWrite => ({
  id,
  lease: 'L',
  move: { to: 'end', inMs, status: 'completed', result: 'done' },
})
export const renew = (id: string, inMs = 60_000): JobWrite => ({
  id,
  lease: 'L',
  move: { to: 'renew', inMs },
})
export const outcomes = (results) => results.map(({ outcome }) => outcome)
export const ids = (jobs) => jobs.map(({ id }) => id)
export const texts = (length: number): string[] => Array.from({ length }, (_, at) => `${at}`)
export const emit = (id: string, length: number) => ({ id, lease: 'L', output: texts(length) })

/** The ids on all pages of the name `a`. */
export async function listed(store, page): Promise<string[]> {
  const found = []
  for (let after: object | undefined; ;) {
    const bounds = { fromMs: 0, toMs: 9e15, isNewestFirst: false, limit: 100 }
    const { jobs, next } = await store.list('a', { status: 'waiting', ...bounds, ...page, after })
    found.push(...ids(jobs))
    if (next === undefined) return found
    after = next
  }
}

type Engine = 'mariadb' | 'mysql'

export interface JobsOnServer {
  readonly engine: Engine
  /** The names `a` and `b` in a namespace of their own. @param timeFactor stretches the driver's timeouts. */
  open(options?: PoolOptions, timeFactor?: number): ReturnType<typeof openJobs>
  /** A session of the application. It is closed when the test ends. */
  connect(options?: PoolOptions): Promise<Connection>
}

/** Both servers have a binary log of full rows, and roll back a whole transaction after a lock timeout. */
export function onBothServers(title: string, cases: (server: JobsOnServer) => void): void {
  const settings = {
    'log-bin': 'binlog',
    'binlog-format': 'ROW',
    'innodb-rollback-on-timeout': 'ON',
    'innodb-lock-wait-timeout': '20',
    'innodb-status-output-locks': 'ON',
  }
  for (const engine of ['mariadb', 'mysql'] as const) {
    engineSuiteWith(describe, { controlled: true })(engine, `${title} on ${engine}`, () => {
      let server: EngineServer
      let count = 0
      beforeAll(async () => {
        server = await (engine === 'mysql' ? mysqlServer : mariadbServer)({ settings })
      })
      afterAll(() => server.stop())
      const urlOf = (database = 'test'): string => server.url.replace(/test$/, database)
      async function connect(options: PoolOptions = {}): Promise<Connection> {
        const connection = await createConnection({ uri: urlOf(options.database) })
        onTestFinished(() => connection.end())
        return connection
      }
      const open = (options: PoolOptions = {}, timeFactor = 1) =>
        openJobs(engine, `n${++count}`, { uri: urlOf(options.database), ...options }, timeFactor)
      cases({ engine, open, connect })
    })
  }
}

async function openJobs(
  engine: Engine,
  namespace: string,
  options: PoolOptions,
  timeFactor: number,
) {
  const [base, pool] = [nodeRuntime(), createPool(options)]
  const schedule = (ms, ...rest) => base.timers.schedule(ms * timeFactor, ...rest)
  const runtime = { ...base, timers: { ...base.timers, schedule } }
  const opened = await driverOn(engine)(pool).open({ runtime, namespace, observer: tellAll([]) })
  onTestFinished(async () => {
    await opened.close()
    await pool.end()
    await base.close()
  })
  const store = opened.jobs
  for (const name of ['a', 'b']) await store.declare(name, 'job')
  return {
    store,
    pool,
    scope: `${namespace.length}:${namespace}:a`,
    // These use the name `a`.
    add: (jobs: readonly NewJob[], options?: BatchOptions) =>
      store.batch.add(
        jobs.map((job) => ({ name: 'a', job })),
        options,
      ),
    addIn: (tx: Connection, job: NewJob) => join(tx, () => store.addIn('a', job)),
    exchange: async (exchange: Partial<Exchange>, options?: BatchOptions) =>
      (
        await store.batch.exchange([{ name: 'a', exchange: { writes: [], ...exchange } }], options)
      )[0],
    get: async (id: string) => (await store.get('a', [id]))[0],
  }
}

/** Starts a transaction that has a snapshot. */
export async function begin(tx: Connection, level = 'repeatable read'): Promise<void> {
  await tx.query(`set transaction isolation level ${level}`)
  await tx.query('start transaction with consistent snapshot')
}

/** The locks of all open transactions, for the message of a failed assertion. */
export async function describeLocks(connection): Promise<string> {
  const [[{ Status }]] = await connection.query('show engine innodb status')
  return Status.slice(Status.indexOf('LIST OF TRANSACTIONS'), Status.indexOf('FILE I/O'))
}

export async function statusOf(connection, scope: 'global' | 'session', pattern: string) {
  const [rows] = await connection.query(`show ${scope} status like '${pattern}'`)
  return rows.reduce((sum: number, row) => sum + Number(row.Value), 0) as number
}

/** The rows that one call reads, on a pool of one connection. */
export async function readsOf(pool, call: () => Promise<unknown>): Promise<number> {
  const reads = () => statusOf(pool, 'session', 'Handler_read%')
  const [first, second] = [await reads(), await reads()]
  await call()
  return (await reads()) - second - (second - first)
}
