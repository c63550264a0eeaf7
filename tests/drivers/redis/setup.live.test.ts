/** Redis set up in ways that cannot work: each is refused when the node starts, by a typed error that says what to do. */
import { Redis } from 'ioredis'
import { describe, expect, test } from 'vitest'
import { redis } from '../../../src/api/drivers/redis.ts'
import { queue } from '../../../src/api/messaging.ts'
import {
  engineSuiteWith,
  type RedisServerOptions,
  redisServer,
} from '../../../src/api/testing/engines.ts'
import { holdfast } from '../../../src/index.ts'
import { redisClients } from '../live-conformance.ts'
import { startWith } from '../refused-start.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

/** What an operator would type. */
async function sendCommand(url: string, ...words: string[]): Promise<unknown> {
  const [name = '', ...values] = words
  const client = new Redis(url)
  try {
    return await client.call(name, ...values)
  } finally {
    client.disconnect()
  }
}

const wrong: readonly {
  readonly what: string
  readonly settings: Required<RedisServerOptions>['settings']
  readonly user?: string
  readonly says: RegExp
}[] = [
  {
    what: 'a wrong password',
    settings: { user: 'app on >right ~* &* +@all' },
    user: 'app:wrong@',
    says: /WRONGPASS.*check `username` and `password`/,
  },
  {
    what: 'a user who may not run scripts',
    settings: { user: 'app on >right ~* &* +@all -@scripting' },
    user: 'app:right@',
    says: /NOPERM.*ACL SETUSER/,
  },
  {
    what: 'a server that deletes keys when its memory is full',
    settings: { maxmemory: '10mb', 'maxmemory-policy': 'volatile-lru' },
    says: /maxmemory-policy volatile-lru.*Set `maxmemory-policy noeviction`/,
  },
]

for (const [name, clientFor] of Object.entries(redisClients)) {
  const driverFor = (url: string) => redis(clientFor(url).client)

  engineSuite('redis', `Redis set up wrongly, over ${name}`, () => {
    test.each(wrong)('$what', async ({ settings, user = '', says }) => {
      await using server = await redisServer({ settings })
      expect(await startWith(driverFor(server.url.replace('//', `//${user}`)))).toMatchObject({
        code: 'configuration',
        outcome: 'invalid',
        message: expect.stringMatching(says),
      })
    })

    test('a replica names its primary; without one it may become a primary itself', async () => {
      await using primary = await redisServer()
      const replicaof = `127.0.0.1 ${primary.port}`
      await using replica = await redisServer({ settings: { replicaof } })
      const driver = driverFor(replica.url)
      await expect
        .poll(() => startWith(driver), { timeout: 20_000 })
        .toMatchObject({
          code: 'configuration',
          message: expect.stringContaining(`name its primary, 127.0.0.1:${primary.port}`),
        })
      await primary.kill()
      await expect
        .poll(() => startWith(driver), { timeout: 20_000 })
        .toMatchObject({ code: 'unavailable', outcome: 'not-applied' })
      await sendCommand(replica.url, 'REPLICAOF', 'NO', 'ONE')
      expect(await startWith(driver)).toBe('started')
    })

    test('a server that comes later', async () => {
      await using server = await redisServer()
      await server.kill()
      const driver = driverFor(server.url)
      expect(await startWith(driver)).toMatchObject({
        code: 'unavailable',
        message: expect.stringContaining(`127.0.0.1:${server.port}`),
      })
      await server.restart()
      expect(await startWith(driver)).toBe('started')
    })

    test('two versions of the package: each refuses the data of the other by name', async () => {
      await using server = await redisServer()
      const driver = driverFor(server.url)
      expect(await startWith(driver)).toBe('started')
      const [key = ''] = (await sendCommand(server.url, 'KEYS', '*format*}')) as string[]
      await sendCommand(server.url, 'SET', key, '2')
      expect(await startWith(driver)).toMatchObject({
        code: 'format-too-new',
        message: expect.stringMatching(/"shop".*format 2.*upgrade this process/),
      })
      await sendCommand(server.url, 'SET', key, '0')
      expect(await startWith(driver)).toMatchObject({
        code: 'configuration',
        message: expect.stringMatching(/"shop".*format 0, of an older version/),
      })
      expect(await startWith(driver, 'another shop')).toBe('started')
    })

    test('a memory that is full refuses messages and loses none', async () => {
      await using server = await redisServer({ settings: { maxmemory: '4mb' } })
      const node = holdfast({ namespace: 'shop', otherwise: driverFor(server.url), observe: [] })
      const orders = queue(node, 'orders')
      let sent = 0
      const fill = async () => {
        for (; sent < 1_000; sent++) await orders.send('x'.repeat(50_000))
      }
      await expect(fill()).rejects.toMatchObject({
        code: 'unavailable',
        outcome: 'not-applied',
        message: expect.stringContaining('maxmemory'),
      })
      expect(sent).toBeGreaterThan(0)
      await sendCommand(server.url, 'CONFIG', 'SET', 'maxmemory', '0')
      expect((await orders.stats()).waiting).toBe(sent)
      await orders.send('and one more')
      await node.stop()
    })
  })
}
