/** Real processes that hold leases on real engines, and are stopped and killed while they do. */
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { engineSuiteWith, postgresServer, redisServer } from 'holdfast/testing/engines'
import { Redis } from 'ioredis'
import { Pool } from 'pg'
import { build } from 'tsdown'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { sqlFiles } from '../../../../scripts/build/sql-files.mjs'
import { nodeRuntime } from '../../../../src/api/runtime/nodejs.ts'
import type { LeaseStore } from '../../../../src/core/ports/lease-store.ts'
import { schemaStatements } from '../../../../src/core/runtime/migrations/sql-statements.ts'
import { createPostgresConnection } from '../../../../src/drivers/postgres/client.ts'
import { postgresLeases } from '../../../../src/drivers/postgres/leases.ts'
import { postgresStoreSchema } from '../../../../src/drivers/postgres/server/schema.ts'
import { createRedisConnection } from '../../../../src/drivers/redis/client.ts'
import { redisLeases } from '../../../../src/drivers/redis/leases.ts'
import { sqliteLeases } from '../../../../src/drivers/sqlite/leases/leases.ts'
import { script as sqliteTables } from '../../../../src/drivers/sqlite/migrations/002-leases.sql'
import { suspend } from './suspend.ts'

const engineSuite = engineSuiteWith(describe)
const runtime = nodeRuntime()
const built = join(import.meta.dirname, '../../../../build/lease-holder')
const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))

// The child imports `.sql` files, which need the build.
beforeAll(async () => {
  await build({
    config: false,
    entry: { holder: join(import.meta.dirname, 'holder.live-child.ts') },
    outDir: built,
    external: ['ioredis', 'pg', /^holdfast\//], // SQLite's thread is a file beside the built runtime
    plugins: [sqlFiles()],
    dts: false,
    logLevel: 'error',
  })
})
afterAll(() => runtime.close())

interface Opened {
  readonly url: string
  readonly store: LeaseStore
  close(): Promise<void>
}
const engines = {
  async redis(): Promise<Opened> {
    const server = await redisServer()
    const connection = createRedisConnection(new Redis(server.url, { lazyConnect: true }), runtime)
    return {
      url: server.url,
      store: redisLeases(connection, { namespace: 'test', runtime }),
      async close() {
        connection.close()
        await server.stop()
      },
    }
  },
  async sqlite(): Promise<Opened> {
    const data = mkdtempSync(join(tmpdir(), 'holders-file-'))
    const url = join(data, 'leases.db')
    const file = await runtime.sql.open({ path: url, migrations: [sqliteTables] })
    return {
      url,
      store: await sqliteLeases(file, { namespace: 'test', runtime }),
      async close() {
        await file.close()
        rmSync(data, { recursive: true })
      },
    }
  },
  async postgres(): Promise<Opened> {
    const server = await postgresServer()
    const pool = new Pool({ connectionString: server.url })
    const connection = createPostgresConnection(pool, runtime)
    await connection.migrate(schemaStatements(postgresStoreSchema, 'postgres').join(';'))
    return {
      url: server.url,
      store: postgresLeases(connection, { namespace: 'test', runtime }),
      async close() {
        connection.close()
        await pool.end()
        await server.stop()
      },
    }
  },
}

for (const engine of ['redis', 'postgres', 'sqlite'] as const) {
  const needed = engine === 'sqlite' ? [] : engine
  engineSuite(needed, `processes that hold leases in ${engine}`, () => {
    let opened: Opened
    let folder: string
    const children = new Set<ChildProcess>()
    beforeAll(async () => {
      opened = await engines[engine]()
      folder = mkdtempSync(join(tmpdir(), 'holders-'))
    })
    afterAll(async () => {
      for (const child of children) child.kill('SIGKILL')
      await opened.close()
      rmSync(folder, { recursive: true })
    })
    function start(name: string, ttlMs: number, task: 'hold' | 'turns'): ChildProcess {
      const child = fork(join(built, 'holder.mjs'), [
        engine,
        opened.url,
        name,
        String(ttlMs),
        folder,
        task,
      ])
      children.add(child)
      return child
    }
    async function next(name: string): Promise<bigint> {
      for (;;) {
        const attemptId = runtime.random.id('test')
        const { lease } = await opened.store.acquire({ name, ttlMs: 60_000, attemptId })
        if (lease) return lease.token ?? 0n
        await sleep(20)
      }
    }

    test('LK-8: a holder stopped past its time to live has lost its lease when it goes on', async () => {
      const holder = start('stopped', 500, 'hold')
      const [{ token }] = await once(holder, 'message')
      suspend(holder, engine === 'sqlite' ? opened.url : undefined)
      const later = await next('stopped')
      expect(later).toBeGreaterThan(BigInt(token))
      holder.kill('SIGCONT')
      holder.send('go on')
      const [leases] = await once(holder, 'message')
      expect(leases).toEqual({ isValid: false, held: false, renewed: 'LeaseLostError' })
      expect((await opened.store.read('stopped'))[0]?.token).toBe(later)
    })

    test('LK-1: valid leases never overlap, while holders are killed', async () => {
      const begin = () => start('contended', 300, 'turns')
      const file = join(folder, 'log')
      const turns = () => {
        const lines = existsSync(file) ? readFileSync(file, 'utf8').split('\n').slice(0, -1) : []
        const entries = lines.map((line) => JSON.parse(line))
        const latest = new Map(entries.map((turn) => [`${turn.pid} ${turn.fromMs}`, turn]))
        // On a busy machine, a lease can expire before its holder learns of it.
        return [...latest.values()]
          .filter(({ fromMs, untilMs }) => fromMs < untilMs)
          .sort((one, other) => one.fromMs - other.fromMs)
      }
      for (let holders = 0; holders < 4; holders += 1) begin()
      for (let kills = 1; kills <= 5; kills += 1) {
        await expect.poll(() => turns().length).toBeGreaterThan(kills * 30)
        const { pid } = turns().at(-1)
        for (const child of children) if (child.pid === pid) child.kill('SIGKILL')
        begin()
      }
      const all = turns()
      for (const [index, turn] of all.slice(1).entries()) {
        expect(turn.fromMs).toBeGreaterThanOrEqual(all[index].untilMs)
        expect(BigInt(turn.token)).toBeGreaterThan(BigInt(all[index].token))
      }
    })
  })
}
