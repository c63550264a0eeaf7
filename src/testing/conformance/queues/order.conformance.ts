/**
 * Queue cases for ordering. Messages with one key are delivered one at a time in publish order, despite retries,
 * dead-lettering and crashes.
 */
import type { Delivery } from '../../../core/ports/queue-store.ts'
import { check, checkEqual } from '../assertions.ts'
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
  quietMs,
  retry,
} from './queue-fixture.ts'

const keyed = (id: string) => message(id, { key: `key ${id[0]}` })

const order: readonly QueueCase[] = [
  {
    name: 'one at a time and in order across a delayed retry, while other keys pass',
    shows: ['KO-1', 'KO-5'],
    skip: needs('orderByKey'),
    run: onQueue(async ({ queue, store, consume, until }, { another }) => {
      let hasFailed = false
      const finished: string[] = []
      const respond = ({ message: { id } }: Delivery) => {
        if (id === 'a2' && !hasFailed) {
          hasFailed = true
          return retry(300)
        }
        finished.push(id)
        return done
      }
      for (const client of [store, await another()]) consume({ store: client, respond })
      const ids = ['a1', 'a2', 'b1', 'a3', 'a4', 'b2']
      await Promise.all(ids.map((id) => store.publish(queue, keyed(id))))
      await until('all finished', () => finished.length === ids.length)
      const ofA = finished.filter((id) => id.startsWith('a'))
      checkEqual(ofA, ['a1', 'a2', 'a3', 'a4'], 'the order of a')
      check(finished.indexOf('b2') < finished.indexOf('a2'), 'b does not wait for a')
    }),
  },
  {
    name: 'a consumer that lowers its limit gets what it gave back first, in order, and within that limit',
    shows: ['QU-4'],
    skip: needs('orderByKey'),
    run: onQueue(async ({ publish, consume }, { passMs }) => {
      await publish(...['a', 'b', 'c', 'd', 'e', 'f'].map((id) => message(id)))
      const consumer = consume({ inFlightMax: 4 })
      const { messageSource, got } = consumer
      await consumer.wait(4)
      if (messageSource.limit === undefined) return
      messageSource.limit(1)
      await Promise.all(got.slice(1).map((one) => consumer.settle(one, retry(0, false))))
      await passMs(quietMs)
      checkEqual(got.length, 4, 'deliveries while one is in flight')
      await Promise.all(got.slice(0, 1).map((one) => consumer.settle(one)))
      await consumer.wait(5)
      await passMs(quietMs)
      checkEqual(idsOf(got.slice(4)), ['b'], 'deliveries within the limit')
      messageSource.limit(4)
      await consumer.wait(8)
      checkEqual(idsOf(got.slice(4)), ['b', 'c', 'd', 'e'], 'deliveries after it was raised')
    }),
  },
  {
    name: 'the next of a key waits for the settlement, not for the delivery',
    shows: ['KO-1'],
    skip: needs('orderByKey'),
    run: onQueue(async ({ publish, consume }, { passMs }) => {
      await publish(keyed('a1'), keyed('a2'))
      const consumer = consume()
      const first = await consumer.wait(1)
      await passMs(quietMs)
      checkEqual(idsOf(consumer.got), ['a1'], 'in flight')
      await publish(keyed('a3'))
      await consumer.settle(first)
      await consumer.settle(await consumer.wait(2))
      await consumer.wait(3)
      checkEqual(idsOf(consumer.got), ['a1', 'a2', 'a3'], 'deliveries')
    }),
  },
  {
    name: 'under load from two senders no message of a key is forgotten or overtaken',
    shows: ['KO-1', 'KO-3'],
    skip: needs('orderByKey'),
    run: onQueue(async ({ queue, store, consume, until }, { another }) => {
      const stores = [store, await another()]
      const finished = new Map<string, number[]>()
      for (const client of stores) {
        consume({
          store: client,
          respond({ message: { id } }) {
            const [lane = '', number] = id.split(':')
            finished.set(lane, [...(finished.get(lane) ?? []), Number(number)])
            return done
          },
        })
      }
      const rounds = 150
      const lanes = stores.flatMap((client, sender) =>
        ['a', 'b', `c${sender}`, `d${sender}`, `e${sender}`, `f${sender}`].map(async (key) => {
          for (let round = 0; round < rounds; round++) {
            await client.publish(queue, message(`${sender}${key}:${round}`, { key }))
          }
        }),
      )
      await Promise.all(lanes)
      const count = () => [...finished.values()].reduce((sum, { length }) => sum + length, 0)
      await until('all finished', () => count() >= lanes.length * rounds)
      const inOrder = Array.from({ length: rounds }, (_, round) => round)
      for (const [lane, numbers] of finished) checkEqual(numbers, inOrder, `the order of ${lane}`)
    }),
  },
  {
    name: 'a cancelled message, first or behind, blocks no other',
    shows: ['KO-1'],
    skip: needs('orderByKey', 'cancel'),
    run: onQueue(async ({ queue, store, publish, consume }) => {
      const ids = ['a1', 'a2', 'a3']
      await publish(...ids.map((id) => ({ ...keyed(id), ...cancellable(store) })))
      checkEqual(await store.cancel(queue, 'a2'), true, 'the second')
      checkEqual(await store.cancel(queue, 'a1'), true, 'the first')
      const consumer = consume()
      await consumer.settle(await consumer.wait(1))
      checkEqual(idsOf(consumer.got), ['a3'], 'what is left')
      await publish(keyed('a4'))
      await consumer.wait(2)
    }),
  },
]

const parkingCases: readonly QueueCase[] = [
  {
    name: 'a dead letter lets the next of its key pass',
    shows: ['DL-4'],
    skip: needs('orderByKey', 'deadLetters'),
    run: onQueue(async ({ publish, consume }) => {
      await publish(keyed('a1'), keyed('a2'))
      const consumer = consume()
      await consumer.settle(await consumer.wait(1), dead())
      checkEqual((await consumer.wait(2)).message.id, 'a2', 'the next')
    }),
  },
  {
    name: 'a letter that is put back waits while a later one of its key is in flight',
    shows: ['KO-1', 'DL-3'],
    skip: (store) => needs('orderByKey', 'deadLetters')(store) ?? needsInspection(store),
    run: onQueue(async ({ queue, store, publish, consume }, { passMs }) => {
      await publish(keyed('a1'), keyed('a2'))
      const consumer = consume()
      await consumer.settle(await consumer.wait(1), dead())
      const later = await consumer.wait(2)
      checkEqual(await store.inspection?.redrive(queue, ['a1']), 1, 'moved')
      await passMs(quietMs)
      checkEqual(idsOf(consumer.got), ['a1', 'a2'], 'deliveries')
      await consumer.settle(later)
      checkEqual((await consumer.wait(3)).message.id, 'a1', 'the next')
    }),
  },
  {
    name: 'a letter that parks its key takes the rest along, present and future, and no other key',
    shows: ['DL-4'],
    skip: (store) => needs('orderByKey', 'deadLetters')(store) ?? needsInspection(store),
    run: onQueue(async ({ queue, store, publish, consume }, { passMs }) => {
      await publish(keyed('a1'), keyed('a2'), keyed('b1'), keyed('a3'))
      const consumer = consume({
        respond: ({ message: { id } }) => (id === 'a1' ? dead('no account', true) : done),
      })
      await consumer.wait(2)
      await consumer.messageSource.stop()
      await publish(keyed('a4'), keyed('b2'))
      const other = consume({ respond: () => done })
      await other.wait(1)
      await passMs(quietMs)
      checkEqual([...idsOf(consumer.got), ...idsOf(other.got)], ['a1', 'b1', 'b2'], 'deliveries')
      const letters = (await store.inspection?.deadLetters(queue, { limit: 10 })) ?? []
      const summaries = letters.map((letter) => `${letter.message.id} ${letter.reason}`)
      checkEqual(
        summaries,
        ['a1', 'a2', 'a3', 'a4'].map((id) => `${id} no account`),
        'letters',
      )
    }),
  },
  {
    name: 'a redrive of one letter brings a parked key back whole, in its order, ahead of what follows',
    shows: ['DL-3', 'DL-4'],
    skip: (store) => needs('orderByKey', 'deadLetters')(store) ?? needsInspection(store),
    run: onQueue(async ({ queue, store, publish, consume }) => {
      await publish(keyed('a1'), keyed('a2'), keyed('a3'))
      const first = consume()
      await first.settle(await first.wait(1), dead('no account', true))
      await first.messageSource.stop()
      await publish(keyed('a4'))
      checkEqual(await store.inspection?.redrive(queue, ['a3']), 4, 'moved')
      await publish(keyed('a5'))
      const consumer = consume({ respond: () => done })
      await consumer.wait(5)
      checkEqual(idsOf(consumer.got), ['a1', 'a2', 'a3', 'a4', 'a5'], 'deliveries')
    }),
  },
]

export const orderCases: readonly QueueCase[] = [...order, ...parkingCases]
