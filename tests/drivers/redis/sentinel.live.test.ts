/** A planned failover, in which the old primary stays up and would accept writes that nobody replicates. */
import { Redis } from 'ioredis'
import { createSentinel } from 'redis'
import { describe, expect, onTestFinished, test } from 'vitest'
import { redis } from '../../../src/api/drivers/redis.ts'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { engineSuiteWith, redisSentinel } from '../../../src/api/testing/engines.ts'
import { createRedisConnection, type RedisClient } from '../../../src/drivers/redis/client.ts'
import { driverOutages } from '../../../src/drivers/shared/connection/outages.ts'
import { holdfast } from '../../../src/index.ts'
import { redisCommand } from '../../../src/testing/engines/redis/redis-command.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const patience = { timeout: 30_000 }

function clientsOf(name: string, port: number): readonly RedisClient[] {
  const seeds = [{ host: '127.0.0.1', port }]
  return [
    new Redis({ name, sentinels: seeds, lazyConnect: true }),
    createSentinel({ name, sentinelRootNodes: seeds }),
  ]
}

/** Uses each kind of connection that the stores have. */
async function useConnections(client: RedisClient, key: string) {
  const runtime = nodeRuntime()
  const events: string[] = []
  const event = (name: string, fields?: object) => events.push(`${name} ${JSON.stringify(fields)}`)
  const { outages } = driverOutages({ runtime, observer: { event } })
  const commands = createRedisConnection(client, { timers: runtime.timers, outages })
  const blocking = commands.duplicate({ blocksMsMax: 60_000 })
  onTestFinished(() => {
    commands.close()
    blocking.close()
  })
  const messages: string[] = []
  await commands.subscribe(key, { message: (text) => messages.push(text) })
  const pop = () => blocking.command('BLPOP', `${key}:list`, 60)
  const popped = pop().catch(pop)
  return { key, commands, events, messages, popped, accepted: [] as string[] }
}

engineSuite('redis', 'a Sentinel group', () => {
  test('a planned failover pauses writes, moves every connection, and is reported', async () => {
    await using group = await redisSentinel({ replicas: 1, downAfterMs: 10_000 })
    const [seed, leader] = group.sentinels.map(({ port }) => port) as [number, number]
    const old = await group.primary()
    const users = await Promise.all(
      clientsOf(group.name, seed).map((client, index) => useConnections(client, `user${index}`)),
    )
    const listeners = () => redisCommand(leader, 'CLIENT', 'LIST', 'TYPE', 'pubsub')
    await expect
      .poll(async () => String(await listeners()).match(/ sub=4 /g)?.length, patience)
      .toBe(2)

    let isWriting = true
    const writers = users.map(async ({ key, commands, accepted }) => {
      for (let count = 0; isWriting; count += 1) {
        await commands.command('SADD', key, count).then(
          () => accepted.push(String(count)),
          (error) => expect(error.outcome).not.toBe('invalid'),
        )
      }
    })
    // The clients were not told about the Sentinel that leads.
    await redisCommand(leader, 'SENTINEL', 'FAILOVER', group.name)
    await expect.poll(async () => (await group.primary()) !== old, patience).toBe(true)
    isWriting = false
    await Promise.all(writers)

    const { port } = await group.primary()
    for (const { key, accepted, messages, popped, events } of users) {
      const stored = new Set((await redisCommand(port, 'SMEMBERS', key)) as string[])
      expect(accepted.length).toBeGreaterThan(0)
      // None, unless a busy machine stalls this process for the whole announcement. Without the pause it is about a thousand.
      expect(accepted.filter((member) => !stored.has(member)).length).toBeLessThan(10)
      await expect.poll(() => redisCommand(port, 'PUBLISH', key, 'moved'), patience).toBe(1)
      await expect.poll(() => messages, patience).toContain('moved')
      await redisCommand(port, 'RPUSH', `${key}:list`, 'item')
      expect(await popped).toEqual([`${key}:list`, 'item'])
      expect(events).toContainEqual(expect.stringMatching(/^backgroundFailed .*a failover/))
      expect(events).toContainEqual(expect.stringMatching(/^backgroundRecovered .*Sentinel group/))
    }

    for (const client of clientsOf('unknown', seed)) {
      const node = holdfast({ namespace: 'shop', otherwise: redis(client), observe: [] })
      await expect(node.port('leases')).rejects.toMatchObject({
        outcome: 'invalid',
        message: expect.stringContaining('monitors no master "unknown"'),
      })
      await node.stop()
    }
  })
})
