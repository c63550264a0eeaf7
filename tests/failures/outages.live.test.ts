/**
 * Every background feature loses its engine, warns within ten seconds, and reports its recovery. The features are the rows
 * of the files in `background/`. Each has a node, a namespace and a client of its own, and all run at the same time.
 */
import { Redis } from 'ioredis'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { postgres } from '../../src/api/drivers/postgres.ts'
import { redis } from '../../src/api/drivers/redis.ts'
import {
  cutter,
  engineSuiteWith,
  postgresServer,
  redisServer,
} from '../../src/api/testing/engines.ts'
import { describeEvent, levelOf } from '../../src/core/observability/event-catalogue.ts'
import { holdfast } from '../../src/index.ts'
import type { BackgroundRow } from './background-row.ts'

const rows: [string, BackgroundRow][] = Object.values(
  import.meta.glob('./background/*.ts', { eager: true }),
)
  .flatMap((file) => Object.entries(file.rows))
  .filter(([name]) => new RegExp(process.env.HOLDFAST_ROWS ?? '').test(name))

const ignore = () => {}
const engines = {
  redis: {
    server: () => redisServer(),
    connect(url) {
      const client = new Redis(url).on('error', ignore)
      return { client, driver: redis(client), close: () => client.disconnect() }
    },
  },
  postgres: {
    server: () => postgresServer({ settings: { max_connections: '500' } }),
    connect(url) {
      const client = new pg.Pool({ connectionString: url, max: 4 }).on('error', ignore)
      client.on('connect', (connection) => connection.on('error', ignore))
      return { client, driver: postgres(client), close: () => client.end() }
    },
  },
}

const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))

async function until(holds: () => boolean, withinMs: number): Promise<void> {
  for (const endMs = Date.now() + withinMs; !holds() && Date.now() < endMs;) await pause(100)
}

/** `cut` refuses connections. `hold` leaves them open and answers nothing, as a network partition does. */
const faults = [
  ['redis', 'cut'],
  ['postgres', 'cut'],
  ['postgres', 'hold'],
] as const

for (const [engine, fault] of faults) {
  const chosen = rows.filter(([, row]) => (row.only ?? engine) === engine)
  if (chosen.length === 0) continue

  engineSuiteWith(describe)(engine, `${engine} is unavailable (${fault})`, () => {
    const heard = new Map(
      chosen.map(([name]) => [name, { warnings: [], outages: [], recoveries: [] }]),
    )
    const cleanups: (() => unknown)[] = []
    let warned = new Set<string>()

    async function begin([name, row]: [string, BackgroundRow], index: number, url: string) {
      const { client, driver, close } = engines[engine].connect(url)
      const { warnings, outages, recoveries } = heard.get(name)
      const event = (name, fields) => {
        if (describeEvent(name)?.isRecovery) recoveries.push(name)
        if (!['warn', 'error'].includes(levelOf(name, fields))) return
        warnings.push(name)
        if (fields?.task !== undefined) outages.push(name)
      }
      const node = holdfast({ namespace: `n${index}`, otherwise: driver, observe: [{ event }] })
      cleanups.push(() => node.stop({ drainMs: 0 }).finally(close))
      await row.start({ node, engine, client, url })
      await node.start()
    }

    let server: Awaited<ReturnType<typeof redisServer>>
    let proxy: Awaited<ReturnType<typeof cutter>>
    beforeAll(async () => {
      server = await engines[engine].server()
      proxy = await cutter(server.url)
      for (const [index, row] of chosen.entries()) await begin(row, index, proxy.url)
      await pause(1_000)
      for (const { warnings, outages } of heard.values()) warnings.length = outages.length = 0

      proxy[fault]()
      const all = [...heard]
      // Ten seconds, and some for a busy machine.
      await until(() => all.every(([, { warnings }]) => warnings.length > 0), 12_000)
      warned = new Set(all.filter(([, one]) => one.warnings.length > 0).map(([name]) => name))
      // Only the outage of a task has a recovery. A lost lease or an interrupted saga can be reported before it begins.
      await until(() => [...warned].every((name) => heard.get(name).outages.length > 0), 30_000)
      for (const { recoveries } of heard.values()) recoveries.length = 0
      proxy.heal()
      await until(() => [...warned].every((name) => heard.get(name).recoveries.length > 0), 45_000)
    }, 200_000)

    afterAll(async () => {
      await Promise.all(cleanups.map((cleanup) => cleanup()))
      await proxy?.close()
      await server?.stop()
    })

    it.each(chosen.map(([name]) => name))('%s warns, and reports its recovery', (name) => {
      expect(warned.has(name), 'a warning within ten seconds').toBe(true)
      const { warnings, recoveries } = heard.get(name)
      expect(recoveries, `a recovery after ${[...new Set(warnings)]}`).not.toEqual([])
    })
  })
}
