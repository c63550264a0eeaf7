/** Locks, semaphores, read-write locks, elections, barriers and latches on real engines, two nodes at a time. */
import { holdfast } from 'holdfast'
import {
  barrier,
  election,
  type Held,
  latch,
  lock,
  readWriteLock,
  semaphore,
} from 'holdfast/coordination'
import { mariadb } from 'holdfast/drivers/mariadb'
import { postgres } from 'holdfast/drivers/postgres'
import { redis } from 'holdfast/drivers/redis'
import {
  engineSuiteWith,
  mariadbServer,
  postgresServer,
  redisServer,
} from 'holdfast/testing/engines'
import { Redis } from 'ioredis'
import { Pool } from 'pg'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'

type Node = ReturnType<typeof holdfast>

const engineSuite = engineSuiteWith(describe)
const ttlMs = 2_000
const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))

const engines = {
  async redis() {
    const server = await redisServer()
    const client = new Redis(server.url)
    const close = async () => {
      client.disconnect()
      await server.stop()
    }
    return { driver: redis(client), close }
  },
  async mariadb() {
    const server = await mariadbServer()
    return { driver: mariadb(server.url), close: () => server.stop() }
  },
  async postgres() {
    const server = await postgresServer()
    const pool = new Pool({ connectionString: server.url })
    const close = async () => {
      await pool.end()
      await server.stop()
    }
    return { driver: postgres(pool), close }
  },
}

for (const engine of ['redis', 'postgres', 'mariadb'] as const) {
  engineSuite(engine, `rights in ${engine}`, () => {
    let nodes: Node[]
    let close: () => Promise<void>
    beforeAll(async () => {
      const opened = await engines[engine]()
      close = opened.close
      nodes = [1, 2].map(() =>
        holdfast({ namespace: 'live', otherwise: opened.driver, observe: [] }),
      )
    })
    afterAll(async () => {
      await Promise.all(nodes.map((node) => node.stop()))
      await close()
    })

    /**
     * @param together the first ones stay until so many are inside, which a slow commit could otherwise prevent.
     * @returns how many were inside at most, and how many turns there were.
     */
    async function contended(
      run: (node: Node, work: () => Promise<void>) => Promise<void>,
      together = 1,
    ): Promise<readonly [number, number]> {
      let [inside, insideMax, turns] = [0, 0, 0]
      const work = async (): Promise<void> => {
        inside += 1
        insideMax = Math.max(insideMax, inside)
        do await sleep(1)
        while (insideMax < together)
        inside -= 1
        turns += 1
      }
      const flows = Array.from({ length: 20 }, async (_, index) => {
        for (let round = 0; round < 5; round += 1) {
          await run(nodes[index % 2] as Node, work)
        }
      })
      await Promise.all(flows)
      return [insideMax, turns]
    }

    test('LK-1, LK-6: one holder at a time among twenty tasks of two nodes', async () => {
      for (const fair of [false, true]) {
        const name = `one-${fair}`
        const seen = await contended((node, work) =>
          lock(node, name, { ttlMs, fair }).run('a', work),
        )
        expect(seen).toEqual([1, 100])
      }
    })

    test('LX-1, LX-2: three permits, and one writer', async () => {
      const three = await contended(
        (node, work) => semaphore(node, 'three', { ttlMs, permits: 3 }).run('a', work),
        3,
      )
      expect(three).toEqual([3, 100])
      const alone = await contended((node, work) =>
        readWriteLock(node, 'prices', { ttlMs }).write.run('a', work),
      )
      expect(alone).toEqual([1, 100])
      const [together] = await contended(
        (node, work) => readWriteLock(node, 'prices', { ttlMs }).read.run('a', work),
        6,
      )
      expect(together).toBeGreaterThan(5)
    })

    test('requests for two of three permits take turns', async () => {
      const seen = await contended((node, work) =>
        semaphore(node, 'pairs', { permits: 3 }).run('a', work, { count: 2 }),
      )
      expect(seen).toEqual([1, 100])
    })

    test('one of two crossed waits fails as a deadlock', async () => {
      let holders = 0
      const results = nodes.map((node, index) => {
        const crossed = lock(node, 'crossed')
        return crossed.run(index, async () => {
          holders += 1
          while (holders < 2) await sleep(10)
          return crossed.run(1 - index, () => 'done').catch(({ code }) => code)
        })
      })
      expect((await Promise.all(results)).sort()).toEqual(['deadlock', 'done'])
    })

    test('LK-10: holders are listed, and an evicted one is followed', async () => {
      const [one, two] = nodes.map((node) => lock(node, 'invoice', { ttlMs }))
      const held = await one?.acquire('42')
      const listed: string[] = []
      for await (const { key } of two?.list() ?? []) listed.push(key)
      expect(listed).toEqual(['42'])
      expect(await two?.evict('42')).toBe(true)
      expect(await two?.run('42', ({ token }) => token)).toBeGreaterThan(held?.token ?? 0n)
      expect(await held?.release()).toBe(false)
    })

    test('EL-5: who resigns is followed, and both know by whom', async () => {
      const terms: bigint[] = []
      const lead = async ({ token, signal }: Held): Promise<void> => {
        terms.push(token)
        await new Promise((resolve) => signal.addEventListener('abort', resolve))
      }
      const elections = nodes.map((node) => election(node, 'billing', { ttlMs }))
      const running = elections.map((one) => one.lead(lead))
      await Promise.all(nodes.map((node) => node.start()))
      await expect.poll(() => terms.length, { timeout: 10_000 }).toBe(1)
      const known = () => elections.map((one) => one.current()?.token)
      await expect.poll(known, { timeout: 5_000 }).toEqual([terms[0], terms[0]])
      await Promise.all(running.map((one) => one.stop()))
      expect(terms.length).toBeLessThanOrEqual(2)
    })

    test('LX-3, LX-4: all meet, round after round; a latch opens once', async () => {
      await Promise.all(
        nodes.map(async (node, index) => {
          const meeting = barrier(node, 'meeting', { ttlMs, parties: 2 })
          for (let round = 0; round < 5; round += 1) await meeting.enter('a')
          const open = latch(node, 'open', { parties: 2 })
          await open.countDown('a', { id: `${index}` })
          await open.wait('a')
        }),
      )
    })
  })
}
