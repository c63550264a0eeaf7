/** A test fixture: new databases on each engine, and nodes that share one file of records. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, beforeEach, describe } from 'vitest'
import { type Shards, type ShardsOptions, shards } from '../../../src/api/data.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import {
  type EngineServer,
  engineSuiteWith,
  mariadbServer,
  mysqlServer,
  postgresServer,
} from '../../../src/api/testing/engines.ts'
import { type HoldfastNode, holdfast } from '../../../src/index.ts'
import { type Connected, connect } from './connect.mjs'

export type Engine = 'sqlite' | 'postgres' | 'mariadb' | 'mysql'

export interface Fixture {
  readonly engine: Engine
  records(): string
  server(): EngineServer
  /** On Postgres they are schemas, which are much faster to make. */
  databases<Name extends string>(
    names: readonly Name[],
    ...tables: string[]
  ): Promise<Record<Name, Connected>>
  /** In a node of its own, which is not started. */
  open(
    options: ShardsOptions<unknown>,
    records?: string,
  ): Shards<unknown> & { readonly node: HoldfastNode }
  defer(close: () => unknown): void
}

const servers = {
  postgres: postgresServer,
  mariadb: mariadbServer,
  // Some cases are about tables without a primary key.
  mysql: () => mysqlServer({ settings: { 'sql-require-primary-key': 'OFF' } }),
}

export function onEachEngine(suite: (fixture: Fixture) => void): void {
  describe('sqlite', () => suite(fixture('sqlite')))
  for (const engine of ['postgres', 'mariadb', 'mysql'] as const) {
    engineSuiteWith(describe, { controlled: true })(engine, engine, () => suite(fixture(engine)))
  }
}

export function fixture(engine: Engine): Fixture {
  const closers: (() => unknown)[] = []
  const defer = (close: () => unknown): void => void closers.unshift(close)
  let server: EngineServer
  let folder: string
  let count = 0
  const records = (): string => join(folder, 'records.db')
  beforeAll(async () => {
    if (engine !== 'sqlite') server = await servers[engine]()
  }, 180_000)
  afterAll(() => server?.stop(), 60_000)
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-shards-'))
  })
  afterEach(async () => {
    for (const close of closers.splice(0)) await close()
    rmSync(folder, { recursive: true, force: true })
  }, 60_000)

  async function newUrl(name: string): Promise<string> {
    if (engine === 'sqlite') return join(folder, `${name}.db`)
    const admin = await connect(server.url)
    await admin
      .ask(`CREATE SCHEMA ${name} ${engine !== 'postgres' ? 'CHARSET utf8mb4' : ''}`)
      .finally(admin.close)
    const url = new URL(server.url)
    if (engine !== 'postgres') url.pathname = name
    else url.searchParams.set('options', `-csearch_path=${name}`)
    return url.href
  }

  return {
    engine,
    records,
    defer,
    server: () => server,
    async databases(names, ...tables) {
      const made: Record<string, Connected> = {}
      for (const name of names) {
        const database = await connect(await newUrl(`shard_${++count}`))
        defer(database.close)
        for (const table of tables) await database.ask(table)
        made[name] = database
      }
      return made
    },
    open(options, path = records()) {
      const node = holdfast({ namespace: 'test', records: sqlite(path), observe: [] })
      defer(() => node.stop())
      // These cannot install the guard, without which several databases do not start.
      const all = Object.values(options.databases) as Partial<Connected>[]
      const isLimited =
        all.length > 1 && all.some((one) => one.migrate === false || one.url?.includes('//app@'))
      const accept = isLimited ? ['missing-guard'] : []
      return { ...shards(node, 'orders', { accept, ...options }), node }
    },
  }
}
