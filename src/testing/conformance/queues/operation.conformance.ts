/**
 * Queue cases for operators: dead letters, redrive, statistics, limits and argument validation.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { QueueMessage, QueueStats } from '../../../core/ports/queue-store.ts'
import { check, checkEqual, checkRejects } from '../assertions.ts'
import {
  cancellable,
  dead,
  done,
  idsOf,
  message,
  needs,
  needsInspection,
  onQueue,
  type QueueCase,
  retry,
  shortTtlMs,
} from './queue-fixture.ts'

const deadLetterCases: readonly QueueCase[] = [
  {
    name: 'a dead letter is found with its message, reason and attempts, page by page',
    shows: ['DL-2'],
    skip: (store) => needs('deadLetters')(store) ?? needsInspection(store),
    run: onQueue(async ({ queue, store, publish, consume }) => {
      const { inspection } = store
      check(inspection, 'there is an inspection')
      const sent = message('a', { headers: { trace: '1' } })
      await publish(sent, message('b'), message('c'))
      const consumer = consume({ inFlightMax: 1 })
      await consumer.settle(await consumer.wait(1), retry())
      await consumer.settle(await consumer.wait(2), dead('schema: "ä"'))
      await consumer.settle(await consumer.wait(3), dead())
      await consumer.settle(await consumer.wait(4), dead())
      const [first, second] = await inspection.deadLetters(queue, { limit: 2 })
      check(first && second, 'two letters')
      const { position, diedAtMs, ...letter } = first
      checkEqual(letter, { message: sent, reason: 'schema: "ä"', attempts: 2 }, 'the letter')
      check(position < second.position, 'positions grow as text')
      check(diedAtMs <= second.diedAtMs && diedAtMs > 1_600_000_000_000, 'a time of death')
      const rest = await inspection.deadLetters(queue, { after: second.position, limit: 10 })
      checkEqual(rest.length, 1, 'the rest')
      checkEqual(rest[0]?.message.id, 'c', 'the last')
    }),
  },
  {
    name: 'a redrive by id moves all letters of these ids, once, with attempts from 1',
    shows: ['DL-3'],
    skip: (store) => needs('deadLetters')(store) ?? needsInspection(store),
    run: onQueue(async ({ queue, store, publish, consume }) => {
      await publish(message('a'), message('a'), message('b'), message('c'))
      const first = consume({ respond: () => dead() })
      await first.wait(4)
      await first.messageSource.stop()
      const redrive = () => store.inspection?.redrive(queue, ['a', 'c', 'unknown'])
      checkEqual(await redrive(), 3, 'moved')
      checkEqual(await redrive(), 0, 'moved again')
      const consumer = consume()
      await consumer.wait(3)
      checkEqual(idsOf(consumer.got).toSorted(), ['a', 'a', 'c'], 'deliveries')
      checkEqual(new Set(consumer.got.map(({ attempt }) => attempt)).size, 1, 'attempts')
      checkEqual(consumer.got[0]?.attempt, 1, 'the attempt')
      const left = await store.inspection?.deadLetters(queue, { limit: 10 })
      checkEqual(
        left?.map((letter) => letter.message.id),
        ['b'],
        'letters left',
      )
    }),
  },
  {
    name: 'a redrive by position moves one of two letters that share an id, but not after it has died again',
    shows: ['DL-3'],
    skip: (store) => needs('deadLetters')(store) ?? needsInspection(store),
    run: onQueue(async ({ queue, store, publish, consume }) => {
      const { inspection } = store
      check(inspection, 'there is an inspection')
      await publish(message('a'), message('a'))
      const consumer = consume({ inFlightMax: 1 })
      await consumer.settle(await consumer.wait(1), dead('first'))
      await consumer.settle(await consumer.wait(2), dead('second'))
      const [first] = await inspection.deadLetters(queue, { limit: 1 })
      check(first, 'a letter')
      checkEqual(await inspection.redrive(queue, ['a'], [first.position]), 1, 'moved')
      await consumer.settle(await consumer.wait(3), dead('third'))
      checkEqual(await inspection.redrive(queue, ['a'], [first.position]), 0, 'moved again')
      const left = await inspection.deadLetters(queue, { limit: 10 })
      checkEqual(
        left.map(({ reason }) => reason),
        ['second', 'third'],
        'letters left',
      )
    }),
  },
  {
    name: 'a dead letter does not wait, so cancel leaves it',
    shows: ['DL-2'],
    skip: (store) => needs('deadLetters', 'cancel')(store) ?? needsInspection(store),
    run: onQueue(async ({ queue, store, publish, consume }) => {
      await publish(message('a', cancellable(store)))
      const consumer = consume()
      await consumer.settle(await consumer.wait(1), dead())
      checkEqual(await store.cancel(queue, 'a'), false, 'cancel')
      checkEqual((await store.inspection?.deadLetters(queue, { limit: 10 }))?.length, 1, 'letters')
    }),
  },
  {
    name: 'a redrive of all moves every letter that lies there, and wakes an idle consumer',
    shows: ['DL-3'],
    skip: (store) => needs('deadLetters')(store) ?? needsInspection(store),
    run: onQueue(async ({ queue, store, consume, until }) => {
      const count = 1_200
      const messages = Array.from({ length: count }, (_, index) => message(`m${index}`))
      await Promise.all(messages.map((one) => store.publish(queue, one)))
      const seen = new Set<string>()
      const consumer = consume({
        inFlightMax: 200,
        respond: ({ message: { id } }) => {
          if (seen.has(id)) return done
          seen.add(id)
          return dead()
        },
      })
      await until('all dead', async () => (await store.stats(queue)).dead === count)
      checkEqual(await store.inspection?.redrive(queue, 'all'), count, 'moved')
      await consumer.wait(2 * count)
      await until('none left', async () => (await store.stats(queue)).inFlight === 0)
      checkEqual((await store.stats(queue)).dead, 0, 'letters left')
    }),
  },
]

/** Statistics may be a second old. */
const statsCases: readonly QueueCase[] = [
  {
    name: 'stats tell what is ready and for how long, delayed, in flight, blocked and dead',
    shows: ['QU-9'],
    run: onQueue(async ({ queue, store, publish, consume, until }, { passMs }) => {
      const { delay, orderByKey, deadLetters } = store.capabilities
      const hasKeys = orderByKey !== 'refused'
      const expect = async (expected: Omit<QueueStats, 'oldestMs'>): Promise<QueueStats> => {
        let found: QueueStats | undefined
        await until(JSON.stringify(expected), async () => {
          found = await store.stats(queue)
          const { oldestMs: _, ...counts } = found
          return Object.entries(counts).every(
            ([name, count]) => expected[name as keyof typeof expected] === count,
          )
        })
        check(found, 'there are figures')
        return found
      }
      const none = { ready: 0, delayed: 0, inFlight: 0, blocked: 0, dead: 0 }
      checkEqual((await expect(none)).oldestMs, 0, 'the age of nothing')
      await publish(message('a'), message('b'), message('c'))
      if (delay !== 'refused') await publish(message('d', { delayMs: 60_000 }))
      if (hasKeys) await publish(message('e', { key: 'k' }), message('f', { key: 'k' }))
      const delayed = delay === 'refused' ? 0 : 1
      const [alone, blocked] = hasKeys ? [1, 1] : [0, 0]
      await passMs(1_500)
      const { oldestMs } = await expect({ ...none, ready: 3 + alone, delayed, blocked })
      check(oldestMs >= 500 && oldestMs < 60_000, `oldest: ${oldestMs} ms`)
      const consumer = consume({ inFlightMax: 2 })
      const second = await consumer.wait(2)
      await expect({ ...none, ready: 1 + alone, inFlight: 2, delayed, blocked })
      if (deadLetters === 'refused') return
      const stopped = consumer.messageSource.stop()
      await consumer.settle(second, dead())
      await expect({ ...none, ready: 1 + alone, inFlight: 1, delayed, blocked, dead: 1 })
      for (const delivery of consumer.got) await consumer.settle(delivery)
      await stopped
    }),
  },
  {
    name: 'stats count a message as ready when its delay is over, though no consumer runs',
    shows: ['QU-9'],
    skip: needs('delay'),
    run: onQueue(async ({ queue, store, publish, until }) => {
      await publish(message('soon', { delayMs: 100 }), message('later', { delayMs: 600_000 }))
      await until('one is ready and one delayed', async () => {
        const { ready, delayed, oldestMs } = await store.stats(queue)
        return ready === 1 && delayed === 1 && oldestMs > 0
      })
    }),
  },
  {
    name: 'stats count the messages of a dead consumer as ready, though no other consumer runs',
    shows: ['QU-9'],
    run: onQueue(async ({ queue, store, publish, consume, until }, { mortal: openKillable }) => {
      if (openKillable === undefined) return
      await publish(message('a'), message('b'))
      const victim = await openKillable()
      await consume({ store: victim.store, ttlMs: shortTtlMs(store) }).wait(2)
      victim.die()
      await until('both are ready', async () => {
        const { ready, inFlight, oldestMs } = await store.stats(queue)
        return ready === 2 && inFlight === 0 && oldestMs > 0
      })
    }),
  },
]

const limitCases: readonly QueueCase[] = [
  {
    name: 'a full queue says so, and accepts again when it has capacity',
    shows: ['QU-5'],
    skip: needs('lengthMax'),
    run: onQueue(
      async ({ queue, store, consume, until }) => {
        let count = 0
        const respondWith = (result: string) => async () => {
          count += 1
          return (await store.publish(queue, message(`m${count}`))) === result
        }
        await until('full', respondWith('full'))
        consume({ inFlightMax: 50, respond: () => done })
        await until('room again', respondWith('stored'))
      },
      { lengthMax: 10 },
    ),
  },
  {
    name: 'messages that wait behind one key fill a queue, too',
    shows: ['QU-5'],
    skip: needs('lengthMax', 'orderByKey'),
    run: onQueue(
      async ({ queue, store, until }) => {
        const one = message('a', { key: 'k' })
        await until('full', async () => (await store.publish(queue, one)) === 'full')
      },
      { lengthMax: 10 },
    ),
  },
  {
    name: 'a declaration changes what it is given, and says what holds',
    shows: [],
    run: onQueue(
      async ({ queue, store }, { another }) => {
        const other = await another()
        const before = await other.declare(queue, {})
        checkEqual(before, { lengthMax: 500, retainMs: 600_000 }, 'what holds')
        const after = await other.declare(queue, { retainMs: 5_000 })
        checkEqual(after, { lengthMax: 500, retainMs: 5_000 }, 'after a change')
        checkEqual(await store.declare(queue, {}), after, 'for all callers')
      },
      { lengthMax: 500 },
    ),
  },
  {
    name: 'what is out of range is refused before anything is stored',
    shows: ['G-4'],
    run: onQueue(async ({ queue, store }) => {
      const invalid: readonly Partial<QueueMessage>[] = [
        { id: '' },
        { id: 'a\0b' },
        { body: 'a\0b' },
        { body: '\ud800' },
        { body: 'x'.repeat(262_145) },
        { key: 'k'.repeat(201) },
        { delayMs: -1 },
        { delayMs: 0.5 },
        { headers: { long: 'x'.repeat(8_193) } },
      ]
      for (const part of invalid) {
        const claim = `${Object.keys(part)[0]} out of range`
        await checkRejects(store.publish(queue, message('a', part)), InvalidArgumentError, claim)
      }
      await checkRejects(store.declare(queue, { lengthMax: 0 }), InvalidArgumentError, 'lengthMax')
      checkEqual((await store.stats(queue)).ready, 0, 'stored')
    }),
  },
]

export const operationCases: readonly QueueCase[] = [
  ...deadLetterCases,
  ...statsCases,
  ...limitCases,
]
