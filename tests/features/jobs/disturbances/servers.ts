/** What an operator or another application does to each server. */
import { Redis } from 'ioredis'
import mysql from 'mysql2/promise'
import pg from 'pg'
import {
  type EngineServer,
  mysqlServer,
  postgresServer,
  redisServer,
} from '../../../../src/api/testing/engines.ts'
import { until } from '../../../../src/testing/engines/until.ts'

export type Engine = 'postgres' | 'mysql' | 'redis'
type Release = () => Promise<unknown>

export interface TableLock {
  /** `writes` as for `CREATE INDEX`, `all` as for `VACUUM FULL`. */
  readonly blocks: 'writes' | 'all'
  readonly tables: 'jobs' | 'all'
}

export interface Server extends AsyncDisposable {
  readonly url: string
  /** What the engine's page allows a node that is given a URL. */
  readonly connectionsPerNode: number
  /** Makes the server refuse `cardNumber`. Call it when the tables exist. Absent if the engine has no constraints. */
  startRefusing?(): Promise<void>
  /** Without those of this object and of replicas. */
  countConnections(): Promise<number>
  killConnections(): Promise<void>
  lockTables(lock: TableLock): Promise<Release>
  /** Absent if the engine has no transactions. */
  lockJobs?(ids: readonly string[]): Promise<Release>
}

/** The server refuses a value that contains `text`, with a message that contains `reason`. */
export const cardNumber = { text: '4111-1111-1111-1111', reason: 'no_card_numbers' }
/** The columns that hold inputs, results and the results of steps. */
const valueColumns = (schema: string): string => `
  select table_name as "table", column_name as "column" from information_schema.columns
  where table_schema = ${schema} and table_name like 'holdfast_job%' and column_name in ('input', 'result', 'value')`

export async function postgres(server: EngineServer): Promise<Server> {
  const connect = async () => {
    const client = new pg.Client({ connectionString: server.url, application_name: 'operator' })
    await client.on('error', () => {}).connect()
    return client
  }
  const [monitor, operator] = [await connect(), await connect()]
  const others = `from pg_stat_activity where backend_type = 'client backend' and application_name <> 'operator'`
  const commit = () => operator.query('commit')
  return {
    url: server.url,
    connectionsPerNode: 15,
    async startRefusing() {
      for (const { table, column } of (await operator.query(valueColumns('current_schema'))).rows) {
        await operator.query(`alter table ${table} add constraint ${cardNumber.reason}_${column}
          check (${column} not like '%${cardNumber.text}%')`)
      }
    },
    countConnections: async () => (await monitor.query(`select pid ${others}`)).rows.length,
    killConnections: async () =>
      void (await operator.query(`select pg_terminate_backend(pid) ${others}`)),
    async lockTables({ blocks, tables }) {
      const pattern = tables === 'all' ? 'holdfast%' : 'holdfast_job'
      const { rows } = await operator.query(
        'select tablename from pg_tables where tablename like $1',
        [pattern],
      )
      const names = rows.map(({ tablename }) => tablename).join(', ')
      const mode = blocks === 'all' ? 'access exclusive' : 'share'
      // The timeout is below `deadlock_timeout`, so it is the operator who loses a deadlock.
      await until('the tables are locked', 60_000, () =>
        operator
          .query(`begin; set local lock_timeout = 300; lock table ${names} in ${mode} mode`)
          .catch((error) => operator.query('rollback').then(() => Promise.reject(error))),
      )
      return commit
    },
    async lockJobs(ids) {
      await operator.query('begin')
      for (const id of ids) {
        const locked = await operator.query('select from holdfast_job where id = $1 for update', [
          id,
        ])
        if (locked.rowCount !== 1) throw new Error(`${id} has no row`)
      }
      return commit
    },
    async [Symbol.asyncDispose]() {
      await server.stop()
      await Promise.all([monitor.end(), operator.end()])
    },
  }
}

async function mysqlEngine(): Promise<Server> {
  const server = await mysqlServer()
  const connect = async () => (await mysql.createConnection(server.url)).on('error', () => {})
  const [monitor, operator] = [await connect(), await connect()]
  const rowsOf = async (text: string, values: unknown[] = [], connection = operator) =>
    (await connection.query<mysql.RowDataPacket[]>(text, values))[0]
  const others = () =>
    rowsOf(
      `select id as id from information_schema.processlist where user = 'root' and id not in (?)`,
      [[monitor.threadId, operator.threadId]],
      monitor,
    )
  return {
    url: server.url,
    connectionsPerNode: 13,
    async startRefusing() {
      for (const { table, column } of await rowsOf(valueColumns('database()'))) {
        for (const event of ['insert', 'update']) {
          await operator.query(`create trigger ${table}_${column}_${event} before ${event} on ${table} for each row
            if new.${column} like '%${cardNumber.text}%' then
              signal sqlstate '45000' set message_text = '${cardNumber.reason}';
            end if`)
        }
      }
    },
    countConnections: async () => (await others()).length,
    async killConnections() {
      const kill = (id: number) =>
        operator.query('kill ?', [id]).catch((error) => {
          if (error.code !== 'ER_NO_SUCH_THREAD') throw error
        })
      await Promise.all((await others()).map(({ id }) => kill(id)))
    },
    async lockTables({ blocks, tables }) {
      const rows = await rowsOf(
        'select table_name as name from information_schema.tables where table_schema = database() and table_name like ?',
        [tables === 'all' ? 'holdfast%' : 'holdfast_job'],
      )
      const locks = rows.map(({ name }) => `${name} ${blocks === 'all' ? 'write' : 'read'}`)
      await until('the tables are locked', 60_000, () =>
        operator.query(`lock tables ${locks.join(', ')}`),
      )
      return () => operator.query('unlock tables')
    },
    async lockJobs(ids) {
      // By primary key, because a locking scan would lock every row that it reads.
      const rows = await rowsOf('select scope, id from holdfast_job where id in (?)', [ids])
      if (rows.length !== ids.length) throw new Error(`one of ${ids} has no row`)
      await operator.query('begin')
      for (const { scope, id } of rows) {
        await rowsOf('select * from holdfast_job where scope = ? and id = ? for update', [
          scope,
          id,
        ])
      }
      return () => operator.query('commit')
    },
    async [Symbol.asyncDispose]() {
      for (const connection of [monitor, operator]) connection.destroy()
      await server.stop()
    },
  }
}

export async function redis(server: EngineServer): Promise<Server> {
  const operator = new Redis(server.url).on('error', () => {})
  return {
    url: server.url,
    connectionsPerNode: 3,
    countConnections: async () =>
      String(await operator.client('LIST'))
        .trim()
        .split('\n')
        .filter((client) => !client.includes(' flags=S ')).length - 1,
    async killConnections() {
      for (const type of ['normal', 'pubsub']) await operator.call('CLIENT', 'KILL', 'TYPE', type)
    },
    async lockTables() {
      await server.pause()
      return async () => server.resume()
    },
    async [Symbol.asyncDispose]() {
      operator.disconnect()
      await server.stop()
    },
  }
}

export const startServer: Record<Engine, () => Promise<Server>> = {
  postgres: () => postgresServer().then(postgres),
  mysql: mysqlEngine,
  redis: () => redisServer().then(redis),
}
