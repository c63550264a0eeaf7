/**
 * 100,000 messages through queues and a topic on three primaries with replicas, while slots migrate and a primary is
 * killed. Redis's own guarantee: a write survives if the replica that is promoted had received it.
 */
import process from 'node:process'
import { setTimeout as delay } from 'node:timers/promises'
import { describe, expect, test, vi } from 'vitest'
import { queue, topic } from '../../../src/api/messaging.ts'
import { engineSuiteWith, redisProfile } from '../../../src/api/testing/engines.ts'
import { redisCommands } from '../../../src/testing/engines/redis/redis-command.ts'
import { nodeOn, numbers, sendCommand } from './fixture.ts'
import { clients } from './profiles.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const eventually = (check) => vi.waitFor(check, { timeout: 120_000, interval: 20 })
const count = 100_000

/** Six queues and one topic, which takes a quarter of the messages. */
function channelsOf(node) {
  const queues = numbers(6).map((at) => queue(node, `orders-${at}`))
  const events = topic(node, 'events')
  const send = (id) =>
    id % 8 < 6
      ? queues[id % 8].send(id)
      : events.send(id, { id: String(id), key: String(id % 997) })
  return { queues, events, send }
}

for (const [engine, client] of [
  ['redis', 'ioredis'],
  ['redis', 'node-redis'],
  ['redis8', 'ioredis'],
  ['valkey', 'node-redis'],
]) {
  engineSuite(engine, `a cluster of ${engine} under load, over ${client}`, () => {
    test('loses no replicated message in slot migrations and a failover', async () => {
      await using profile = await redisProfile('cluster', { engine })
      const { cluster, url } = profile
      await using producer = nodeOn(clients[client].cluster(url))
      await using workerA = nodeOn(clients[client].cluster(url))
      await using workerB = nodeOn(clients[client].cluster(url))
      const handled = new Uint8Array(count)
      const handle = (id) => void handled[id]++
      for (const { node } of [workerA, workerB]) {
        const { queues, events } = channelsOf(node)
        for (const one of queues) one.consume(handle, { concurrency: 64 })
        events.group('billing').consume(handle, { concurrency: 16 })
        await node.start()
      }

      const { queues, events, send } = channelsOf(producer.node)
      const stored = []
      const failed = { 'not-applied': 0, unknown: 0 }
      let next = 0
      let limit = 0.5 * count
      async function sendAll() {
        while (next < count) {
          if (next >= limit) {
            await delay(10)
            continue
          }
          const id = next++
          for (;;) {
            const error = await send(id).then(
              () => undefined,
              (cause) => cause,
            )
            if (error === undefined) break
            if (!(error.outcome in failed)) throw error
            failed[error.outcome] += 1
            await delay(100)
          }
          stored.push(id)
        }
      }
      const sending = Promise.all(numbers(200).map(sendAll))

      await eventually(() => expect(stored.length).toBeGreaterThan(0.05 * count))
      const tags = [
        '{test:log:events}',
        ...numbers(6).flatMap((at) => [
          `{test:queue:orders-${at}}`,
          `{holdfast:partition-${at}:4:test:events}`,
        ]),
      ]
      for (const tag of tags) await cluster.moveSlot(tag, () => delay(50))
      const duringMigrations = {
        stored: stored.length,
        ...failed,
        twice: handled.filter((times) => times > 1).length,
      }
      // A migration is acknowledged before it is replicated, and the other primaries have to hear of it.
      await delay(2_000)
      limit = count

      await eventually(() => expect(stored.length).toBeGreaterThan(0.6 * count))
      const victim = await cluster.primaryOf('{test:queue:orders-0}')
      const replicated = stored.slice()
      const marker = ['SET', '{test:queue:orders-0}:marker', '']
      expect(await redisCommands(victim.port, marker, ['WAIT', '1', '4000'])).toEqual(['OK', 1])
      const storedAtKill = stored.length
      await victim.kill()
      await sending
      const promoted = await cluster.primaryOf('{test:queue:orders-0}')
      expect(await sendCommand(promoted, 'EXISTS {test:queue:orders-0}:marker')).toBe(1)

      await eventually(async () => {
        await delay(200)
        for (const one of queues)
          expect(await one.stats()).toMatchObject({ waiting: 0, inFlight: 0, delayed: 0 })
        expect(await events.group('billing').stats()).toMatchObject({ waiting: 0 })
      })
      const lost = stored.filter((id) => handled[id] === 0)
      const twice = handled.filter((times) => times > 1).length
      const figures = { engine, client, duringMigrations, storedAtKill, failed, twice }
      process.stdout.write(`${JSON.stringify({ ...figures, lost: lost.length })}
`)
      expect(stored).toHaveLength(count)
      expect(storedAtKill).toBeLessThan(count)
      expect(duringMigrations).toMatchObject({ 'not-applied': 0, unknown: 0, twice: 0 })
      expect(replicated.filter((id) => handled[id] === 0)).toEqual([])
      // Only what the victim acknowledged after the replica's last confirmation may be gone.
      const mayBeLost = new Set(stored.slice(replicated.length, storedAtKill + 2_000))
      expect(lost.filter((id) => !mayBeLost.has(id))).toEqual([])
    })
  })
}
