/** The Redis client port with both clients: replies, losses and messages. */
import { setTimeout } from 'node:timers/promises'
import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { describe, expect, test } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { cutter, engineSuiteWith, redisServer } from '../../../src/api/testing/engines.ts'
import {
  createRedisConnection,
  type RedisClient,
  type RedisConnection,
} from '../../../src/drivers/redis/client.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const clients: Readonly<Record<string, (url: string) => RedisClient>> = {
  ioredis: (url) => new Redis(url, { lazyConnect: true }),
  'node-redis': (url) => createClient({ url }),
}

for (const [name, open] of Object.entries(clients)) {
  engineSuite('redis', `the Redis connection over ${name}`, () => {
    async function connected(
      run: (
        connection: RedisConnection,
        proxy: Awaited<ReturnType<typeof cutter>>,
      ) => Promise<void>,
    ): Promise<void> {
      const runtime = nodeRuntime()
      await using server = await redisServer()
      await using proxy = await cutter(server.url)
      const options = { timers: runtime.timers, connectWithinMs: 500, silentMsMax: 400 }
      const connection = createRedisConnection(open(proxy.url), options)
      try {
        await run(connection, proxy)
      } finally {
        connection.close()
      }
    }

    test('a command whose answer is lost has run once, and its outcome is unknown', () =>
      connected(async (connection, proxy) => {
        await connection.command('SET', 'n', 0)
        proxy.hold('replies')
        const lost = connection.command('INCR', 'n')
        const outcome = expect(lost).rejects.toMatchObject({ outcome: 'unknown' })
        await setTimeout(100)
        proxy.reset()
        await outcome
        proxy.heal()
        expect(await connection.command('GET', 'n')).toBe('1')
      }))

    test('silence ends a connection, and a new one takes over', () =>
      connected(async (connection, proxy) => {
        await connection.command('PING')
        proxy.hold('replies')
        await expect(connection.command('PING')).rejects.toMatchObject({ outcome: 'unknown' })
        proxy.heal()
        expect(await connection.command('PING')).toBe('PONG')
      }))

    test('out of reach is a refusal: nothing was sent', () =>
      connected(async (connection, proxy) => {
        await connection.command('PING')
        proxy.cut()
        await setTimeout(50)
        await expect(connection.command('PING')).rejects.toMatchObject({ outcome: 'not-applied' })
        proxy.heal()
        expect(await connection.command('PING')).toBe('PONG')
      }))

    test('a script that the server has forgotten is sent again', () =>
      connected(async (connection) => {
        const run = () => connection.script('return {#KEYS, ARGV[1]}', ['k'], [7])
        expect(await run()).toEqual([1, '7'])
        await connection.command('SCRIPT', 'FLUSH')
        expect(await run()).toEqual([1, '7'])
      }))

    test('a known script does not overtake one that is sent for the first time', () =>
      connected(async (connection) => {
        const read = () => connection.script("return redis.call('GETDEL', KEYS[1])", ['order'], [])
        await read()
        const written = connection.script("return redis.call('SET', KEYS[1], 1)", ['order'], [])
        expect(await Promise.all([written, read()])).toEqual(['OK', '1'])
      }))

    test('messages arrive, and after a loss the listener hears that some are missing', () =>
      connected(async (connection, proxy) => {
        const heard: string[] = []
        const back = new Promise<void>((resolve) => {
          void connection
            .subscribe('c', { message: (text) => heard.push(text), missed: resolve })
            .then(async () => {
              await connection.command('PUBLISH', 'c', 'one')
              await setTimeout(50)
              proxy.reset()
            })
        })
        await back
        await connection.command('PUBLISH', 'c', 'two')
        await expect.poll(() => heard).toEqual(['one', 'two'])
      }))

    test('a second listener of a channel also waits until the server has subscribed it', () =>
      connected(async (connection, proxy) => {
        const heard: string[] = []
        const listen = (channel) =>
          connection.subscribe(channel, { message: (text) => heard.push(text) })
        await listen('other')
        proxy.hold('requests')
        const both = [listen('c'), listen('c')]
        expect(await Promise.race([...both, setTimeout(50, 'waiting')])).toBe('waiting')
        proxy.heal()
        await Promise.all(both)
        await connection.command('PUBLISH', 'c', 'one')
        await expect.poll(() => heard).toEqual(['one', 'one'])
      }))

    test('a listener that arrives while the last one leaves gets messages', () =>
      connected(async (connection) => {
        const heard: string[] = []
        const listen = () => connection.subscribe('c', { message: (text) => heard.push(text) })
        const leave = await listen()
        leave()
        await listen()
        await setTimeout(50)
        await connection.command('PUBLISH', 'c', 'one')
        await expect.poll(() => heard).toEqual(['one'])
      }))
  })
}
