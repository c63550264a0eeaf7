/** The property of all features: what goes in comes out equal, or is refused with its path. */
import { mkdtempSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import * as fc from 'fast-check'
import { createPool } from 'mysql2/promise'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import * as engines from '../../src/api/testing/engines.ts'
import { anyValue, asJson, expected, fingerprint, unstorable } from './arbitraries.ts'
import { type Carrier, features } from './features.ts'

const ofSql = ['cache', 'queues', 'logs', 'shared', 'sql']
/** What each engine serves. SQLite serves the rest. */
const served = {
  sqlite: [...ofSql, 'search'],
  postgres: [...ofSql, 'search'],
  mariadb: ofSql,
  mysql: ofSql,
  redis: ['cache', 'queues', 'logs', 'shared'],
  memcached: ['cache'],
  rabbitmq: ['queues'],
  nats: ['queues', 'logs'],
  kafka: ['logs'],
}
export type Engine = keyof typeof served

export interface Plan {
  readonly engine: Engine
  readonly isEncrypted: boolean
  readonly runs: number
  /** The folder of an earlier release that reads the values. It must get their JSON. */
  readonly readerBuild?: () => string
}

export function apiOf(engine: Engine, build?: string) {
  const modules = ['', '/coordination', '/data', '/messaging', '/services', '/transactions']
  const paths = [...modules, '/drivers/sqlite', `/drivers/${engine}`].map((one) => `holdfast${one}`)
  const load = createRequire(join(build ?? process.cwd(), 'package.json'))
  return Object.assign({}, ...paths.map((path) => load(path)))
}

/** The options of a node, and the application's transactions. */
function connect(api, engine: Engine, url: string, folder: string, cleanUps: (() => unknown)[]) {
  if (engine === 'postgres' || engine === 'mariadb' || engine === 'mysql') {
    const pool = engine === 'postgres' ? new pg.Pool({ connectionString: url }) : createPool(url)
    cleanUps.push(() => pool.end())
    const database = api[engine](pool)
    return {
      options: { otherwise: database, database },
      inTransaction: (work) => database.transaction(work),
    }
  }
  if (engine === 'redis') return { options: { otherwise: api.redis(url) } }
  const file = join(folder, 'store.db')
  if (engine !== 'sqlite') {
    const ports = Object.fromEntries(served[engine].map((port) => [port, api[engine](url)]))
    return { options: { ...ports, otherwise: api.sqlite(file) } }
  }
  const connection = new DatabaseSync(join(folder, 'app.db'), { timeout: 30_000 })
  cleanUps.push(() => connection.close())
  async function inTransaction(work) {
    connection.exec('BEGIN IMMEDIATE')
    try {
      return work(connection)
    } finally {
      connection.exec('COMMIT')
    }
  }
  return {
    options: { database: api.sqlite(connection), otherwise: api.sqlite(file) },
    inTransaction,
  }
}

export function testRoundTrips({ engine, isEncrypted, runs, readerBuild }: Plan): void {
  const isInstalled = engine === 'sqlite' || engines.engineAvailable(engine).available
  const names = Object.keys(features).filter((name) =>
    served[engine].includes(features[name].needs),
  )
  const title = `${engine}${isEncrypted ? ', encrypted' : ''}${readerBuild ? ', read by the previous release' : ''}`

  describe.runIf(isInstalled)(`values on ${title}`, () => {
    const cleanUps: (() => unknown)[] = []
    const sides: Record<string, Carrier>[] = []
    let count = 0

    beforeAll(async () => {
      const folder = mkdtempSync(join(tmpdir(), 'holdfast-values-'))
      cleanUps.push(() => rmSync(folder, { recursive: true, force: true }))
      const server =
        engine === 'sqlite' ? undefined : await Reflect.get(engines, `${engine}Server`)()
      cleanUps.push(() => server?.stop())
      for (const isReader of [true, false]) {
        const api = apiOf(engine, isReader ? readerBuild?.() : undefined)
        const { options, inTransaction } = connect(api, engine, server?.url, folder, cleanUps)
        const secrets = isEncrypted && { secrets: ['a secret of at least thirty-two characters'] }
        const common = { namespace: 'shop', singleton: false, observe: [], listen: '127.0.0.1:0' }
        const node = api.holdfast({ ...common, ...options, ...secrets })
        cleanUps.push(() => node.stop())
        const process = { api, node, isReader, database: options.database, inTransaction }
        sides.push(Object.fromEntries(names.map((name) => [name, features[name].define(process)])))
        await node.start()
      }
    })
    afterAll(async () => {
      for (const cleanUp of cleanUps.reverse()) await cleanUp()
    })

    it.each(names)('%s gives back what it was given', async (name) => {
      const [reader, writer] = sides.map((side) => side[name])
      const property = fc.property(anyValue, anyValue, anyValue, async (one, two, three) => {
        const id = `id-${++count}`
        const value = { one, two, three }
        await writer.write(id, value)
        const read = await reader.read(id)
        const [got, wanted] = readerBuild
          ? [read, value].map((each) => JSON.parse(asJson(each)))
          : [read, expected(value)]
        expect(fingerprint(got)).toBe(fingerprint(wanted))
      })
      await fc.assert(property, { numRuns: runs, endOnFailure: true })
    })

    it.skipIf(readerBuild).each(names)('%s refuses what it would lose', async (name) => {
      for (const lost of unstorable) {
        const writing = (async () => sides[1][name].write(`id-${++count}`, { lines: [{ lost }] }))()
        await expect(writing).rejects.toMatchObject({
          code: 'invalid-argument',
          message: expect.stringContaining('lines[0].lost'),
        })
      }
    })
  })
}
