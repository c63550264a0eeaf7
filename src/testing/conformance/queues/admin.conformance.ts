/**
 * `QueueAdmin`: names, lists, searches, discarding and pausing.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type {
  ListedMessage,
  MessageQuery,
  MessageState,
  QueueAdmin,
} from '../../../core/ports/data/queue-admin.ts'
import type { QueueStore } from '../../../core/ports/queue-store.ts'
import { check, checkEqual, checkRejects } from '../assertions.ts'
import {
  dead,
  done,
  idsOf,
  message,
  onQueue,
  type QueueCase,
  quietMs,
  shortTtlMs,
} from './queue-fixture.ts'

const skip = ({ admin }: QueueStore) => (admin ? undefined : 'the driver has no admin')

function adminOf({ admin }: QueueStore): QueueAdmin {
  check(admin, 'there is an admin')
  return admin
}

/** Reads in pages of two. */
async function listAll(
  store: QueueStore,
  queue: string,
  state: MessageState,
  times: Pick<MessageQuery, 'fromMs' | 'toMs'> = {},
): Promise<readonly ListedMessage[]> {
  const all: ListedMessage[] = []
  let after: string | undefined
  do {
    const page = await adminOf(store).list(queue, { state, after, limit: 2, ...times })
    check(page.messages.length <= 2, 'a page keeps its limit')
    all.push(...page.messages)
    after = page.next
  } while (after !== undefined)
  return all
}

const ids = (messages: readonly ListedMessage[]): string =>
  messages.map((one) => one.message.id).join(' ')

const readCases: readonly QueueCase[] = [
  {
    name: 'another client finds the names of declared queues, and reading declares none',
    shows: [],
    skip,
    run: onQueue(async ({ queue }, { another, unique }) => {
      const admin = adminOf(await another())
      const unknown = unique('unknown')
      checkEqual(
        await admin.list(unknown, { state: 'ready', limit: 5 }),
        { messages: [] },
        'a list',
      )
      checkEqual(await admin.find(unknown, 'a'), [], 'a search')
      checkEqual(await admin.isPaused(unknown), false, 'paused')
      const names = await admin.names()
      checkEqual([names.includes(queue), names.includes(unknown)], [true, false], 'the names')
      const foreign = admin.list(queue, { state: 'dead', after: '0:x', limit: 5 })
      await checkRejects(foreign, InvalidArgumentError, 'a cursor of no page')
    }),
  },
  {
    name: 'each message is listed and found in its state, and that uses up no delivery',
    shows: [],
    skip,
    run: onQueue(async ({ queue, store, publish, consume }) => {
      const held = message('held', { key: 'k ä', headers: { trace: '1' } })
      await publish(message('dies'), held)
      const first = consume({ inFlightMax: 2 })
      await first.wait(2)
      const stopped = first.messageSource.stop()
      await first.settle(await first.wait(1), dead('Error: "ä"\n  at pay'))
      await publish(...['b1', 'b2', 'b3'].map((id) => message(id, { key: 'k ä' })))
      await publish(message('r1'), message('r2'), message('r3'), message('u', { urgent: true }))
      await publish(...[3, 1, 2].map((n) => message(`d${n}`, { delayMs: n * 3_600_000 })))
      const expected = {
        ready: 'u r1 r2 r3',
        blocked: 'b1 b2 b3',
        delayed: 'd1 d2 d3',
        'in-flight': 'held',
        dead: 'dies',
      }
      for (const state of ['dead', 'in-flight', 'blocked', 'ready', 'delayed'] as const) {
        const all = await listAll(store, queue, state)
        checkEqual(ids(all), expected[state], state)
        for (const one of all) {
          checkEqual(one.state, state, `the state of ${one.message.id}`)
          checkEqual(await adminOf(store).find(queue, one.message.id), [one], 'found as listed')
        }
      }
      const [inFlight] = await listAll(store, queue, 'in-flight')
      checkEqual([inFlight?.message, inFlight?.attempts], [held, 1], 'the message in flight')
      const [letter] = await listAll(store, queue, 'dead')
      checkEqual([letter?.reason, letter?.attempts], ['Error: "ä"\n  at pay', 1], 'the dead letter')
      const [delayed] = await adminOf(store).find(queue, 'd1')
      const delayMs = (delayed?.dueAtMs ?? 0) - (delayed?.publishedAtMs ?? 0)
      check(Math.abs(delayMs - 3_600_000) < 60_000, `due after its delay, not ${delayMs} ms`)
      await first.settle(await first.wait(2))
      await stopped
      const second = consume({ respond: () => done })
      await second.wait(7)
      checkEqual([...new Set(second.got.map(({ attempt }) => attempt))], [1], 'attempts')
    }),
  },
  {
    name: 'messages that are due, or whose consumer has died, are listed as ready',
    shows: [],
    skip,
    run: onQueue(async ({ queue, store, publish, consume, until }, { mortal: openKillable }) => {
      const victim = await openKillable?.()
      if (victim !== undefined) {
        await publish(message('abandoned'))
        await consume({ store: victim.store, inFlightMax: 1, ttlMs: shortTtlMs(store) }).wait(1)
        victim.die()
      }
      await publish(message('due', { delayMs: 20 }))
      const expected = victim ? 'abandoned due' : 'due'
      await until(expected, async () => ids(await listAll(store, queue, 'ready')) === expected)
      checkEqual(await listAll(store, queue, 'delayed'), [], 'delayed')
      checkEqual(await listAll(store, queue, 'in-flight'), [], 'in flight')
      checkEqual((await adminOf(store).find(queue, 'due'))[0]?.state, 'ready', 'found')
    }),
  },
  {
    name: 'lists are bounded by time, and dead letters come newest first',
    shows: [],
    skip,
    run: onQueue(async ({ queue, store, publish, consume }, { passMs, runtime }) => {
      async function spread(act: (id: string, index: number) => Promise<unknown>) {
        const marks: number[] = []
        for (const [index, id] of ['a', 'b', 'c', 'd', 'e'].entries()) {
          await act(id, index)
          if (id !== 'a' && id !== 'd') continue
          await passMs(5)
          marks.push(Math.round(runtime.clock.wallMs()))
          await passMs(5)
        }
        return { fromMs: marks[0], toMs: marks[1] }
      }
      const sent = await spread((id) => publish(message(id)))
      checkEqual(ids(await listAll(store, queue, 'ready', sent)), 'b c d', 'published in between')
      const consumer = consume()
      const died = await spread(async (_, index) =>
        consumer.settle(await consumer.wait(index + 1), dead()),
      )
      checkEqual(ids(await listAll(store, queue, 'dead')), 'e d c b a', 'all')
      checkEqual(ids(await listAll(store, queue, 'dead', died)), 'd c b', 'died in between')
      checkEqual(ids(await listAll(store, queue, 'dead', { toMs: 1 })), '', 'died long ago')
    }),
  },
  {
    name: 'a cursor stays valid when the messages of its page are removed',
    shows: [],
    skip,
    run: onQueue(async ({ queue, store, publish }) => {
      for (const [state, more] of [
        ['ready', {}],
        ['delayed', { delayMs: 3_600_000 }],
      ] as const) {
        await publish(...['a', 'b', 'c', 'd'].map((id) => message(state + id, more)))
        const { next: after } = await adminOf(store).list(queue, { state, limit: 2 })
        await store.cancel(queue, `${state}b`)
        const { messages } = await adminOf(store).list(queue, { state, after, limit: 5 })
        checkEqual(ids(messages), `${state}c ${state}d`, 'the second page')
      }
    }),
  },
]

const writeCases: readonly QueueCase[] = [
  {
    name: 'discard by position deletes one of two letters that share an id',
    shows: [],
    skip,
    run: onQueue(async ({ queue, store, publish, consume }) => {
      const admin = adminOf(store)
      await publish(message('a'), message('a'))
      const consumer = consume({ inFlightMax: 1 })
      await consumer.settle(await consumer.wait(1), dead('first'))
      await consumer.settle(await consumer.wait(2), dead('second'))
      const letters = (await store.inspection?.deadLetters(queue, { limit: 2 })) ?? []
      const positions = letters.map(({ position }) => position)
      const { messages } = await admin.list(queue, { state: 'dead', limit: 2 })
      for (const listed of [messages, await admin.find(queue, 'a')])
        checkEqual(listed.map(({ position }) => position).sort(), positions, 'positions')
      checkEqual(await admin.discard(queue, ['a'], positions.slice(0, 1)), 1, 'deleted')
      checkEqual(await admin.discard(queue, ['a'], positions.slice(0, 1)), 0, 'deleted again')
      const left = await admin.find(queue, 'a')
      checkEqual(
        left.map(({ reason }) => reason),
        ['second'],
        'letters left',
      )
    }),
  },
  {
    name: 'discard deletes dead letters by id or all at once, and nothing that waits',
    shows: [],
    skip,
    run: onQueue(async ({ queue, store, publish, consume }) => {
      const admin = adminOf(store)
      await publish(message('a'), message('a'), message('b'), message('c', { key: 'k' }))
      const consumer = consume({ respond: () => dead() })
      await consumer.wait(4)
      await consumer.messageSource.stop()
      await publish(message('a'))
      checkEqual(await admin.discard(queue, ['a', 'unknown']), 2, 'by id')
      checkEqual(await admin.discard(queue, ['a']), 0, 'again')
      checkEqual(await admin.discard(queue, 'all'), 2, 'all')
      checkEqual(await admin.discard(queue, 'all'), 0, 'all again')
      const { ready, inFlight, dead: letters } = await store.stats(queue)
      checkEqual([ready, inFlight, letters], [1, 0, 0], 'ready, in flight and dead')
    }),
  },
  {
    name: 'discard frees the id of a dead letter, and no other',
    shows: [],
    skip,
    run: onQueue(async ({ queue, store, consume }) => {
      const publish = (id: string) => store.publish(queue, message(id, { once: 'remembered' }))
      for (const id of ['a', 'b']) await publish(id)
      const consumer = consume({ respond: () => dead() })
      await consumer.wait(2)
      await consumer.messageSource.stop()
      await publish('waits')
      await adminOf(store).discard(queue, ['a', 'waits'])
      checkEqual([await publish('a'), await publish('b')], ['stored', 'duplicate'], 'by id')
      await adminOf(store).discard(queue, 'all')
      checkEqual([await publish('b'), await publish('waits')], ['stored', 'duplicate'], 'all')
    }),
  },
  {
    name: 'a parked key continues when the letter that parked it is discarded or redriven, and older letters stay',
    shows: [],
    skip,
    run: onQueue(async ({ queue, store, publish, consume }) => {
      await publish(...['old', 'a', 'b', 'c', 'd', 'e'].map((id) => message(id, { key: 'k' })))
      const consumer = consume()
      await consumer.settle(await consumer.wait(1), dead('poison'))
      await consumer.settle(await consumer.wait(2), dead('poison', true))
      checkEqual(await adminOf(store).discard(queue, ['b']), 1, 'discarded')
      checkEqual(ids(await listAll(store, queue, 'dead')), 'e d c a old', 'still parked')
      checkEqual(await adminOf(store).discard(queue, ['a', 'c']), 2, 'discarded')
      await consumer.settle(await consumer.wait(3), dead('poison', true))
      checkEqual(await store.inspection?.redrive(queue, ['e']), 2, 'redriven')
      await consumer.settle(await consumer.wait(4), { outcome: 'done' })
      await consumer.settle(await consumer.wait(5), dead('poison', true))
      await adminOf(store).discard(queue, ['e'])
      await publish(message('f', { key: 'k' }))
      await consumer.wait(6)
      checkEqual(idsOf(consumer.got), ['old', 'a', 'd', 'd', 'e', 'f'], 'deliveries')
      checkEqual(ids(await listAll(store, queue, 'dead')), 'old', 'dead letters')
    }),
  },
  {
    name: 'a pause holds for present and later consumers of all clients, until it is lifted',
    shows: [],
    skip,
    run: onQueue(async ({ queue, store, publish, consume, until }, { another, passMs }) => {
      const other = await another()
      await publish(message('before'))
      const present = consume()
      const held = await present.wait(1)
      await adminOf(other).pause(queue, true)
      await adminOf(other).pause(queue, true)
      checkEqual(await adminOf(store).isPaused(queue), true, 'paused')
      // A statement that began before the pause may still take a message.
      await passMs(quietMs)
      await publish(message('a'), message('b', { key: 'k' }), message('c', { urgent: true }))
      const later = consume({ store: other })
      checkEqual(await present.settle(held), 'settled', 'what was in flight')
      await passMs(quietMs)
      checkEqual(idsOf([...present.got, ...later.got]), ['before'], 'deliveries while paused')
      await adminOf(other).pause(queue, false)
      await until('all are delivered', () => present.got.length + later.got.length === 4)
      checkEqual(await adminOf(store).isPaused(queue), false, 'resumed')
      check(
        [...present.got, ...later.got].every(({ attempt }) => attempt === 1),
        'no attempt was used',
      )
    }),
  },
]

export const adminCases: readonly QueueCase[] = [...readCases, ...writeCases]
