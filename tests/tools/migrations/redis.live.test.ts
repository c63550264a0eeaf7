/** Migrations on one Redis server, under Sentinel and on a Redis Cluster. */
import { fileURLToPath } from 'node:url'
import { Cluster, Redis } from 'ioredis'
import { describe, expect, onTestFinished, test } from 'vitest'
import { lock } from '../../../src/api/coordination.ts'
import { redis } from '../../../src/api/drivers/redis.ts'
import { migrate, pendingMigrations } from '../../../src/api/migrations.ts'
import {
  engineSuiteWith,
  redisCluster,
  redisSentinel,
  redisServer,
} from '../../../src/api/testing/engines.ts'
import { ClosedError } from '../../../src/core/errors/errors.ts'
import { redisMigrations } from '../../../src/drivers/redis/server/migrations.ts'
import { holdfast } from '../../../src/index.ts'
import { holdfastCommand } from './servers.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

const topologies = {
  async 'one server'() {
    const server = await redisServer()
    return [server, new Redis(server.url)]
  },
  async Sentinel() {
    const group = await redisSentinel()
    const sentinels = group.sentinels.map(({ host, port }) => ({ host, port }))
    return [group, new Redis({ sentinels, name: group.name })]
  },
  async 'a Redis Cluster'() {
    const group = await redisCluster()
    return [group, new Cluster([group.servers[0].url], { slotsRefreshTimeout: 30_000 })]
  },
}

async function serve(driver, namespace = 'shop') {
  const node = holdfast({ namespace, leases: driver, observe: [] })
  await lock(node, 'invoice', { ttlMs: 10_000 })
    .run('42', async () => {})
    .finally(() => node.stop())
}

engineSuite('redis', 'migrations on Redis', () => {
  test.each(Object.keys(topologies))(
    'on %s one resumes after a crash, and runs once',
    async (name) => {
      const [server, client] = await topologies[name]()
      onTestFinished(async () => {
        client.disconnect()
        await server.stop()
      })
      let crashesAt = 3
      redisMigrations.push({
        name: 'sample',
        async batch(connection, namespace, cursor) {
          const step = Number(cursor)
          if (step === crashesAt) throw new ClosedError('killed')
          await connection.script(
            "return redis.call('INCR', KEYS[1])",
            [`${namespace}:${step}`],
            [],
          )
          return step < 5 ? String(step + 1) : undefined
        },
      })
      const revert = () =>
        redisMigrations.splice(redisMigrations.findIndex((one) => one.name === 'sample') >>> 0)
      onTestFinished(revert)

      const driver = redis(client)
      await expect(serve(redis(client, { migrate: false }))).rejects.toThrow(
        'npx holdfast migrate URL --namespace shop',
      )
      await expect(migrate(driver, { namespace: 'shop' })).rejects.toThrow('killed')
      expect(await pendingMigrations(driver, { namespace: 'shop' })).toEqual(['stores/sample'])
      crashesAt = -1
      await Promise.all([serve(driver), serve(driver), serve(driver)])
      const runs = await Promise.all([0, 1, 2, 3, 4, 5].map((step) => client.get(`shop:${step}`)))
      expect(runs).toEqual(['1', '1', '1', '1', '1', '1'])
      expect(await pendingMigrations(driver, { namespace: 'shop' })).toEqual([])
      expect(await pendingMigrations(driver, { namespace: 'other' })).toEqual(['stores/sample'])
      revert()
      await serve(redis(client, { migrate: false }))
    },
  )

  test('the command needs a namespace, and has no SQL to print', async () => {
    await using server = await redisServer()
    expect(holdfastCommand(['migrate', server.url]).stderr).toContain('namespace is missing')
    const shop = ['migrate', server.url, '--namespace', 'shop']
    expect(holdfastCommand([...shop, '--check'])).toMatchObject({
      status: 0,
      stdout: 'up to date\n',
    })
    expect(holdfastCommand([...shop, '--print']).stderr).toContain('are not SQL')
  })

  test('the command takes a driver from a module, and exits although its client is open', async () => {
    await using server = await redisServer()
    const engine = fileURLToPath(new URL('redis-engine.mjs', import.meta.url))
    const args = ['migrate', '--engine', engine, '--namespace', 'shop']
    expect(holdfastCommand(args, { REDIS_URL: server.url })).toMatchObject({
      status: 0,
      stdout: 'up to date\n',
    })
  })
})
