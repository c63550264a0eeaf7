/** Postgres has the log, a second log and the accounts of the east. MariaDB or MySQL has those of the west. */
import mysql from 'mysql2/promise'
import pg from 'pg'
import { mariadbServer, mysqlServer, postgresServer } from '../../../../src/api/testing/engines.ts'
import { accounts } from './workload.ts'

export type WestEngine = 'mariadb' | 'mysql'
export type Databases = Awaited<ReturnType<typeof startDatabases>>

export interface Books {
  readonly accounts: readonly { id: string; balance: number; held: number }[]
  /** In the order of writing, within each database. */
  readonly entries: readonly { id: string; leg: string; operation: string }[]
  readonly prepared: readonly string[]
  /** The accounts that some transaction has locked. */
  readonly locked: readonly string[]
}

/** Uses a new connection, because the servers restart. */
export async function query<Row>(url: string, text: string): Promise<Row[]> {
  if (url.startsWith('postgres')) {
    const client = new pg.Client(url).on('error', () => {})
    await client.connect()
    return (await client.query(text).finally(() => client.end())).rows
  }
  const connection = await mysql.createConnection(url)
  return (await connection.query(text).finally(() => connection.end()))[0] as Row[]
}

export async function startDatabases(westEngine: WestEngine) {
  const options = { settings: { max_connections: '300' } }
  const [postgres, westServer] = await Promise.all([
    postgresServer({ settings: { ...options.settings, fsync: 'off' } }),
    (westEngine === 'mysql' ? mysqlServer : mariadbServer)(options),
  ])
  async function createDatabase(name: string): Promise<string> {
    await query(postgres.url, `create database ${name}`)
    return new URL(`/${name}`, postgres.url).href
  }
  const [east, west] = [await createDatabase('east'), westServer.url]
  const inBoth = async <Row>(text: string) =>
    (await Promise.all([east, west].map((url) => query<Row>(url, text)))).flat()
  await inBoth('create table account (id varchar(50) primary key, balance int, held int)')
  await inBoth('create table entry (seq serial primary key, id text, leg text, operation text)')
  for (const url of [east, west]) {
    const own = accounts.filter((id) => id.endsWith('debit') === (url === east))
    await query(url, `insert into account values ${own.map((id) => `('${id}', 0, 0)`)}`)
  }
  async function prepared(): Promise<string[]> {
    const rows = await Promise.all([
      query<{ data: string }>(east, 'select gid as data from pg_prepared_xacts'),
      query<{ data: Buffer }>(west, 'xa recover'),
    ])
    return rows.flat().map(({ data }) => data.toString())
  }
  return {
    postgres,
    westServer,
    secondLog: await createDatabase('second_log'),
    /** For each process. */
    settings: { engine: 'postgres', url: postgres.url, east, west, westEngine },
    prepared,
    async readBooks(): Promise<Books> {
      const free = await inBoth<{ id: string }>('select id from account for update skip locked')
      return {
        accounts: await inBoth('select * from account'),
        entries: await inBoth('select * from entry order by seq'),
        prepared: await prepared(),
        locked: accounts.filter((id) => !free.some((row) => row.id === id)),
      }
    },
    async [Symbol.asyncDispose]() {
      await Promise.all([postgres.stop(), westServer.stop()])
    },
  }
}
