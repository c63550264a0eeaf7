import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { refuse } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import type { DeadLetter } from '../../../../src/features/messaging/queue/dead-letters.ts'
import type { Group } from '../../../../src/features/messaging/topic/group.ts'
import { topic } from '../../../../src/features/messaging/topic/topic.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const passMs = (node: HoldfastNode, ms: number): Promise<void> => sleep(node.runtime.timers, ms)

async function lettersOf(group: Group<unknown>): Promise<DeadLetter[]> {
  const letters: DeadLetter[] = []
  for await (const letter of group.deadLetters()) letters.push(letter)
  return letters
}

describe('a topic', () => {
  it(
    'gives every message to every group, and within a group to one process',
    withNode(async ({ node, another }) => {
      const got: Record<string, number[]> = { billing: [], search: [] }
      const nodes = [node, another()]
      for (const one of nodes) {
        const numbers = topic<number>(one, 'numbers')
        for (const group of ['billing', 'search']) {
          numbers
            .group(group)
            .consume((number) => void got[group]?.push(number), { concurrency: 4 })
        }
        await one.start()
      }
      const numbers = topic<number>(node, 'numbers')
      await numbers.sendAll(Array.from({ length: 50 }, (_, payload) => ({ payload })))
      await passMs(node, 2_000)
      for (const group of ['billing', 'search']) {
        expect(got[group]?.toSorted((one, other) => one - other)).toEqual([...Array(50).keys()])
        expect(await numbers.group(group).stats()).toEqual({
          waiting: 0,
          oldestMs: 0,
          dead: 0,
          members: 2,
        })
      }
      await nodes[1]?.stop()
    }),
  )

  it(
    'KO-1: keeps the order of a key while a handler fails, and counts its attempts',
    withNode(async ({ node }) => {
      const seen: string[] = []
      const steps = topic<string>(node, 'steps', { partitions: 2 })
      steps.group('g').consume(
        (step, { attempt, key }) => {
          seen.push(`${key}${step}${attempt}`)
          if (step === '1' && attempt < 3) throw new Error('not yet')
        },
        { concurrency: 8 },
      )
      await node.start()
      for (const key of ['a', 'b']) for (const step of ['1', '2']) await steps.send(step, { key })
      await passMs(node, 5_000)
      for (const key of ['a', 'b']) {
        const own = seen.filter((one) => one.startsWith(key))
        expect(own).toEqual([`${key}11`, `${key}12`, `${key}13`, `${key}21`])
      }
    }),
  )

  it(
    'DL-1, DL-2, DL-3: what a group gives up is a dead letter with its reason, and comes back by redrive',
    withNode(async ({ node }) => {
      const reported: object[] = []
      node.on('messageDeadLettered', (event) => void reported.push(event))
      let isBroken = true
      const handled: string[] = []
      const events = topic<string>(node, 'events')
      const group = events.group('ledger')
      group.consume(
        (event) => {
          if (event === 'odd') return refuse('no such account')
          if (event === 'bad' && isBroken) throw new Error('the ledger is closed')
          handled.push(event)
        },
        { concurrency: 4, attemptsMax: 3 },
      )
      await node.start()
      await events.send('bad', { id: 'one', key: 'k' })
      await events.send('odd', { id: 'two', key: 'l' })
      await events.send('good', { id: 'three', key: 'm' })
      await passMs(node, 10_000)
      expect(handled).toEqual(['good'])
      const letters = await lettersOf(group)
      expect(letters.map(({ id, key, attempts, payload }) => [id, key, attempts, payload])).toEqual(
        [
          ['two', 'l', 1, 'odd'],
          ['one', 'k', 3, 'bad'],
        ],
      )
      expect(letters[1]?.reason).toContain('the ledger is closed')
      expect(letters[0]?.reason).toBe('no such account')
      expect(reported).toHaveLength(2)
      expect(await group.stats()).toMatchObject({ waiting: 0, dead: 2 })
      isBroken = false
      expect(await group.redrive(['one'])).toBe(1)
      await passMs(node, 2_000)
      expect(handled).toEqual(['good', 'bad'])
      expect(await group.redrive('all')).toBe(1)
      await passMs(node, 2_000)
      expect(await group.stats()).toMatchObject({ dead: 1 })
    }),
  )

  it(
    'EO-1: a message sent twice with one id is handled once, also by a process that comes later',
    withNode(async ({ node, another }) => {
      const seen: string[] = []
      const orders = topic<string>(node, 'orders')
      const consumer = orders
        .group('g')
        .consume((order) => void seen.push(order), { concurrency: 1 })
      await node.start()
      await orders.send('first', { id: 'x' })
      await orders.send('first', { id: 'x' })
      await passMs(node, 1_000)
      await consumer.stop()
      const heir = another()
      topic<string>(heir, 'orders')
        .group('g')
        .consume((order) => void seen.push(order), { concurrency: 1 })
      await heir.start()
      await orders.send('first', { id: 'x' })
      await orders.send('last', { id: 'y' })
      await passMs(node, 2_000)
      expect(seen).toEqual(['first', 'last'])
      await heir.stop()
    }),
  )

  it(
    'a group begins at the end, at the beginning, or at a time',
    withNode(async ({ node }) => {
      const days = topic<string>(node, 'days')
      await days.send('monday')
      await passMs(node, 1_000)
      const time = new Date(node.runtime.clock.wallMs())
      await days.send('tuesday')
      await passMs(node, 1_000)
      const seen: Record<string, string[]> = { oldest: [], newest: [], since: [] }
      const starts = { oldest: 'oldest', newest: 'newest', since: time } as const
      for (const [name, start] of Object.entries(starts)) {
        days.group(name, { start }).consume((day) => void seen[name]?.push(day), { concurrency: 1 })
      }
      await node.start()
      await days.send('wednesday')
      await passMs(node, 2_000)
      expect(seen.oldest?.toSorted()).toEqual(['monday', 'tuesday', 'wednesday'])
      expect(seen.since?.toSorted()).toEqual(['tuesday', 'wednesday'])
      expect(seen.newest).toEqual(['wednesday'])
    }),
  )

  it(
    'G-10: reads older versions, and leaves newer ones to processes that know them',
    withNode(async ({ node, another }) => {
      const schema = z.object({ cents: z.number() })
      const old = topic<{ euros: number }>(node, 'prices', { partitions: 1 })
      const seenByOld: unknown[] = []
      old.group('g').consume((price) => void seenByOld.push(price), { concurrency: 1 })
      await node.start()
      await old.send({ euros: 1 })
      await passMs(node, 1_000)
      const next = another()
      const seen: unknown[] = []
      const upgrade = {
        1: (price: unknown) => ({ cents: (price as { euros: number }).euros * 100 }),
      }
      const fresh = topic(next, 'prices', { schema, version: 2, upgrade, partitions: 1 })
      fresh.group('g').consume((price) => void seen.push(price), { concurrency: 1 })
      await next.start()
      await fresh.send({ cents: 250 })
      await old.send({ euros: 3 })
      await passMs(node, 20_000)
      await node.stop()
      await passMs(next, 10_000)
      expect(seenByOld).toEqual([{ euros: 1 }])
      expect(seen).toEqual([{ cents: 250 }, { cents: 300 }])
      await next.stop()
    }),
  )

  it(
    'QU-4: at most `concurrency` handlers run at the same time, whatever the partitions',
    withNode(async ({ node }) => {
      let [running, peak, done] = [0, 0, 0]
      const numbers = topic<number>(node, 'numbers')
      numbers.group('g').consume(
        async () => {
          running += 1
          peak = Math.max(peak, running)
          await passMs(node, 20)
          running -= 1
          done += 1
        },
        { concurrency: 3 },
      )
      await numbers.sendAll(Array.from({ length: 60 }, (_, payload) => ({ payload })))
      await node.start()
      await passMs(node, 3_000)
      expect([peak, done]).toEqual([3, 60])
    }),
  )

  it(
    'QU-7: a consumer that stops finishes what it has begun, and nothing is handled twice',
    withNode(async ({ node, another }) => {
      const seen: number[] = []
      const handler = async (number: number): Promise<void> => {
        await passMs(node, 300)
        seen.push(number)
      }
      const numbers = topic<number>(node, 'numbers', { partitions: 2 })
      const consumer = numbers.group('g').consume(handler, { concurrency: 2 })
      await node.start()
      await numbers.sendAll(Array.from({ length: 12 }, (_, payload) => ({ payload })))
      await passMs(node, 700)
      await consumer.stop()
      const before = seen.length
      expect(before).toBeGreaterThan(0)
      const heir = another()
      const same = topic<number>(heir, 'numbers', { partitions: 2 })
      same.group('g').consume(handler, { concurrency: 2 })
      await heir.start()
      await passMs(node, 6_000)
      expect(seen.toSorted((one, other) => one - other)).toEqual([...Array(12).keys()])
      await heir.stop()
    }),
  )

  it(
    'a handler keeps its partition through a drain that is longer than ttlMs',
    withNode(async ({ node, another }) => {
      const seen: string[] = []
      const join = (member: HoldfastNode) => {
        const slow = async (word: string, { signal }) => {
          seen.push(word)
          await passMs(member, 10_000)
          seen.push(signal.aborted ? 'aborted' : 'ended')
        }
        topic<string>(member, 'words').group('g').consume(slow, { ttlMs: 2_000 })
        return member.start()
      }
      await join(node)
      await topic<string>(node, 'words').sendAll(
        ['one', 'two'].map((payload) => ({ payload, key: 'k' })),
      )
      await passMs(node, 500)
      const stopped = node.stop({ drainMs: 60_000 })
      const heir = another()
      await join(heir)
      await stopped
      await passMs(heir, 1_000)
      expect(seen).toEqual(['one', 'ended', 'two'])
      await heir.stop()
    }),
  )

  it(
    'a message that only waited for its turn loses no attempt in a rebalance',
    withNode(async ({ node, another }) => {
      const attempts: number[] = []
      const topicOf = (own: HoldfastNode) => topic<number>(own, 'numbers', { partitions: 4 })
      await topicOf(node).sendAll(Array.from({ length: 24 }, (_, payload) => ({ payload })))
      async function handler(_: number, { attempt }: { attempt: number }): Promise<void> {
        attempts.push(attempt)
        await passMs(node, 1_000)
      }
      for (const runMs of [500, 500, 500, 30_000]) {
        const own = another()
        topicOf(own).group('g').consume(handler, { concurrency: 1, attemptsMax: 2 })
        await own.start()
        await passMs(node, runMs)
        await own.stop()
      }
      expect(attempts).toEqual(Array(24).fill(1))
    }),
  )
})
