/**
 * The driver for the URL that `holdfast migrate` is given. No message repeats the URL, which may hold a password.
 */
import { existsSync } from 'node:fs'
import { ConfigurationError, InvalidArgumentError } from '../../errors.ts'
import { shownValue } from '../../ports/arguments.ts'
import type { Driver } from '../../ports/driver.ts'
import { loadSqlite } from '../../runtime/nodejs/index.ts'
import type { SyncSqlite } from '../../runtime/sqlite.ts'

export interface OpenStore {
  readonly driver: Driver<never>
  close(): unknown
}

export async function openStore(
  url: string,
  { isReadOnly }: { readonly isReadOnly: boolean },
): Promise<OpenStore> {
  if (url.startsWith('sqlite:')) return openSqlite(url.replace(/^sqlite:(\/\/)?/, ''), isReadOnly)
  const open = servers.get(/^(\w+):\/\//.exec(url)?.[1] ?? '')
  if (open !== undefined) return open(url)
  throw new InvalidArgumentError(
    'STORE is not a known URL; expected postgres://…, mysql://…, mariadb://…, redis://… or sqlite:FILE, ' +
      'or with --print one of postgres, mariadb, mysql, sqlite',
  )
}

const servers = new Map([
  ['postgres', openPostgres],
  ['postgresql', openPostgres],
  ['mysql', openMariadb],
  ['mariadb', openMariadb],
  ['redis', openRedis],
  ['rediss', openRedis],
])

async function client<Module>(name: string): Promise<Module> {
  try {
    return (await import(name)).default
  } catch (cause) {
    const [installed] = name.split('/')
    throw new ConfigurationError(`${name} cannot be loaded: run "npm install ${installed}"`, {
      cause,
    })
  }
}

async function openPostgres(url: string): Promise<OpenStore> {
  const { postgres } = await import('../../drivers/postgres/index.ts')
  const pool = new (await client<{ Pool: new (o: object) => never }>('pg')).Pool({
    connectionString: url,
  })
  return { driver: postgres(pool), close: () => (pool as { end(): unknown }).end() }
}

async function openMariadb(url: string): Promise<OpenStore> {
  const { mariadb } = await import('../../drivers/mariadb/index.ts')
  const pool = (await client<{ createPool(url: string): never }>('mysql2/promise')).createPool(url)
  return { driver: mariadb(pool), close: () => (pool as { end(): unknown }).end() }
}

async function openRedis(url: string): Promise<OpenStore> {
  const { redis } = await import('../../drivers/redis/index.ts')
  const Redis = await client<new (url: string, options: object) => never>('ioredis')
  return { driver: redis(new Redis(url, { lazyConnect: true })), close() {} }
}

/**
 * Holdfast's own file is opened by path, which upgrades its format. Any other file is the user's database, whose
 * `user_version` and journal mode must stay as they are.
 */
async function openSqlite(path: string, isReadOnly: boolean): Promise<OpenStore> {
  const { sqlite } = await import('../../drivers/sqlite/index.ts')
  if (!existsSync(path)) {
    if (!isReadOnly) return { driver: sqlite(path), close() {} }
    throw new InvalidArgumentError(`the file ${shownValue(path)} does not exist`)
  }
  const database = loadSqlite().open(path)
  database.exec('PRAGMA busy_timeout = 1000')
  const has = (table: string): boolean =>
    database.prepare('SELECT 1 FROM sqlite_master WHERE name = ?1').run([table]).rows.length > 0
  if (has('holdfast_lease') && !isReadOnly) {
    database.close()
    return { driver: sqlite(path), close() {} }
  }
  const connection: SyncSqlite = {
    inTransaction: false,
    prepare: (text) => ({
      all: (...values) => [...database.prepare(text).run(values).rows],
      run: (...values) => database.prepare(text).run(values),
    }),
  }
  return { driver: sqlite(connection), close: () => database.close() }
}
