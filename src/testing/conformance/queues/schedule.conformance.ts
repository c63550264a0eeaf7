/**
 * Queue cases for delays, priority, deduplication and cancellation.
 */
import type { QueueStore } from '../../../core/ports/queue-store.ts'
import { check, checkEqual } from '../assertions.ts'
import {
  cancellable,
  done,
  idsOf,
  message,
  needs,
  onQueue,
  type QueueCase,
  retry,
} from './queue-fixture.ts'

const remembered = message('same', { once: 'remembered' })
const coalesced = message('same', { once: 'while-waiting' })

const delayCases: readonly QueueCase[] = [
  {
    name: 'a delayed message is never early, wakes an idle consumer, and may overtake a longer delay',
    shows: ['QD-2'],
    skip: needs('delay'),
    run: onQueue(async ({ publish, consume, store }, { runtime, passMs }) => {
      const consumer = consume()
      await passMs(100)
      const beganMs = runtime.clock.monotonicMs()
      await Promise.all([
        publish(message('later', { delayMs: 800 })),
        publish(message('sooner', { delayMs: 300 })),
      ])
      await consumer.wait(1)
      check(runtime.clock.monotonicMs() - beganMs >= 299, 'not early')
      await consumer.wait(2)
      const lateMs = runtime.clock.monotonicMs() - beganMs - 800
      const lateMsMax = 2_000 + 800 * store.capabilities.delayRounding
      check(lateMs >= -1 && lateMs < lateMsMax, `late by ${lateMs} ms`)
      checkEqual(idsOf(consumer.got), ['sooner', 'later'], 'the order')
    }),
  },
  {
    name: 'a delayed message is on time, though the consumer that looked out for it has left',
    shows: ['QD-2'],
    skip: needs('delay'),
    run: onQueue(async ({ publish, consume, store }, { another, runtime, passMs }) => {
      const other = await another()
      const first = consume()
      await passMs(100)
      const beganMs = runtime.clock.monotonicMs()
      await publish(message('later', { delayMs: 1_500 }))
      await passMs(200)
      const second = consume({ store: other })
      await passMs(200)
      await first.messageSource.stop()
      await second.wait(1)
      const lateMs = runtime.clock.monotonicMs() - beganMs - 1_500
      const lateMsMax = 2_000 + 1_500 * store.capabilities.delayRounding
      check(lateMs >= -1 && lateMs < lateMsMax, `late by ${lateMs} ms`)
    }),
  },
  {
    name: 'urgent messages go first, also after a delay and after a retry',
    shows: [],
    skip: needs('urgent', 'delay'),
    run: onQueue(async ({ publish, consume }, { passMs }) => {
      await publish(message('normal'), message('urgent', { urgent: true }))
      await publish(message('delayed', { urgent: true, delayMs: 50 }))
      await passMs(100)
      const consumer = consume({ inFlightMax: 1 })
      const first = await consumer.wait(1)
      checkEqual(first.message.id, 'urgent', 'the first')
      await consumer.settle(first, retry())
      await consumer.settle(await consumer.wait(2))
      await consumer.settle(await consumer.wait(3))
      await consumer.wait(4)
      const [, ...rest] = idsOf(consumer.got)
      checkEqual(rest.slice(0, 2).toSorted(), ['delayed', 'urgent'], 'the next two')
      checkEqual(rest[2], 'normal', 'the last')
    }),
  },
]

const deduplicationCases: readonly QueueCase[] = [
  {
    name: 'an id is remembered: stored once, also when sent twice at a time, and after it was done',
    shows: ['QU-6'],
    skip: needs('onceRemembered'),
    run: onQueue(async ({ queue, store, consume }, { another }) => {
      const other = await another()
      const results = await Promise.all([
        store.publish(queue, remembered),
        store.publish(queue, remembered),
        other.publish(queue, remembered),
      ])
      checkEqual(results.toSorted(), ['duplicate', 'duplicate', 'stored'], 'the answers')
      const consumer = consume()
      await consumer.settle(await consumer.wait(1))
      checkEqual(await store.publish(queue, remembered), 'duplicate', 'after it was done')
      checkEqual(await store.publish(queue, message('same')), 'stored', 'without the wish')
    }),
  },
  {
    name: 'a remembered id with another digest is reused, unless the digests cannot be compared',
    shows: ['QU-6'],
    skip: needs('onceRemembered'),
    run: onQueue(async ({ queue, store }, { another }) => {
      const other = await another()
      const scheme = 2 ** 51
      const first = { ...remembered, digest: scheme + 1 }
      const second = { ...remembered, digest: scheme + 2 }
      const batch = [first, second, first].map((one) => store.publish(queue, one))
      const results = (await Promise.all(batch)).toSorted()
      checkEqual(
        results.filter((result) => result === 'stored'),
        ['stored'],
        'one is stored',
      )
      check(results.includes('reused'), 'the other is refused')
      const later = [await other.publish(queue, first), await other.publish(queue, second)]
      checkEqual(later.toSorted(), ['duplicate', 'reused'], 'in another process')
      const otherScheme = { ...remembered, digest: scheme + 2 ** 32 + 3 }
      checkEqual(await store.publish(queue, otherScheme), 'duplicate', 'another scheme')
      checkEqual(await store.publish(queue, remembered), 'duplicate', 'no digest')
      await store.publish(queue, { ...remembered, id: 'old' })
      checkEqual(await store.publish(queue, { ...first, id: 'old' }), 'duplicate', 'none stored')
    }),
  },
  {
    name: 'an id is forgotten after retainMs',
    shows: ['QU-6'],
    skip: needs('onceRemembered'),
    run: onQueue(
      async ({ queue, store }, { passMs }) => {
        checkEqual(await store.publish(queue, remembered), 'stored', 'the first')
        await passMs(1_500)
        checkEqual(await store.publish(queue, remembered), 'stored', 'after its time')
      },
      { retainMs: 1_000 },
    ),
  },
  {
    name: 'while a message waits its id is stored once; from its delivery on the next one is kept',
    shows: ['QU-6'],
    skip: needs('onceWhileWaiting'),
    run: onQueue(async ({ queue, store, consume }, { another }) => {
      const other = await another()
      const send = () => store.publish(queue, coalesced)
      const results = await Promise.all([send(), send(), other.publish(queue, coalesced)])
      checkEqual(results.toSorted(), ['duplicate', 'duplicate', 'stored'], 'while it waits')
      const consumer = consume({ inFlightMax: 1 })
      const first = await consumer.wait(1)
      checkEqual(await send(), 'stored', 'while the first is in flight')
      checkEqual(await send(), 'duplicate', 'while the second waits')
      await consumer.settle(first)
      await consumer.settle(await consumer.wait(2))
      checkEqual(await send(), 'stored', 'when all is done')
    }),
  },
  {
    name: 'two senders of one id at once: one of them is told that it waits already',
    shows: ['QU-6'],
    skip: needs('onceWhileWaiting'),
    run: onQueue(async ({ queue, store }, { another }) => {
      const other = await another()
      await other.publish(queue, message('opens the connection'))
      for (let round = 0; round < 40; round++) {
        const one = message(`id ${round}`, { once: 'while-waiting' })
        const results = [store.publish(queue, one), other.publish(queue, one)]
        checkEqual((await Promise.all(results)).toSorted(), ['duplicate', 'stored'], one.id)
      }
    }),
  },
  {
    name: 'a message that is delayed or returned waits, too',
    shows: ['QU-6'],
    skip: needs('onceWhileWaiting', 'delay'),
    run: onQueue(async ({ queue, store, consume }) => {
      const delayed = { ...coalesced, delayMs: 300 }
      checkEqual(await store.publish(queue, delayed), 'stored', 'the first')
      checkEqual(await store.publish(queue, coalesced), 'duplicate', 'while it is delayed')
      const consumer = consume()
      const first = await consumer.wait(1)
      await consumer.settle(first, retry(60_000))
      checkEqual(await store.publish(queue, coalesced), 'duplicate', 'while it is put back')
    }),
  },
]

const needsNativeCancel = (store: QueueStore): string | undefined =>
  store.capabilities.cancel === 'composed'
    ? 'a composed cancel knows each id once'
    : needs('cancel')(store)

const cancelCases: readonly QueueCase[] = [
  {
    name: 'takes back what is ready or delayed, once, and it is never delivered',
    shows: [],
    skip: needs('cancel', 'delay'),
    run: onQueue(async ({ queue, store, publish, consume }, { passMs }) => {
      const known = cancellable(store)
      await publish(message('ready', known), message('delayed', { ...known, delayMs: 200 }))
      await publish(message('stays', known))
      for (const id of ['ready', 'delayed']) {
        checkEqual(await store.cancel(queue, id), true, `cancel ${id}`)
        checkEqual(await store.cancel(queue, id), false, `cancel ${id} again`)
      }
      const consumer = consume()
      await consumer.wait(1)
      await passMs(500)
      checkEqual(idsOf(consumer.got), ['stays'], 'deliveries')
    }),
  },
  {
    name: 'frees the id of what it takes back, and only of that',
    shows: [],
    skip: needs('cancel', 'onceRemembered'),
    run: onQueue(async ({ queue, store, consume }, { passMs }) => {
      const publish = (body: string) =>
        store.publish(queue, message('a', { body, once: 'remembered' }))
      for (const body of ['1', '2']) {
        checkEqual(await publish(body), 'stored', `message ${body}`)
        checkEqual(await store.cancel(queue, 'a'), true, `cancel ${body}`)
      }
      await passMs(100)
      if (store.cancelledAgoMs !== undefined) {
        const agoMs = (await store.cancelledAgoMs(queue, 'a')) ?? -1
        checkEqual(agoMs >= 50 && agoMs < 60_000, true, `cancelled ${agoMs} ms ago`)
        checkEqual(await store.cancelledAgoMs(queue, 'b'), undefined, 'never cancelled')
      }
      checkEqual(await publish('3'), 'stored', 'message 3')
      checkEqual(await publish('4'), 'duplicate', 'its repeat')
      const consumer = consume({ respond: () => done })
      checkEqual((await consumer.wait(1)).message.body, '3', 'the delivery')
      checkEqual(await store.cancel(queue, 'a'), false, 'cancel after the delivery')
      checkEqual(await publish('5'), 'duplicate', 'a repeat after the delivery')
    }),
  },
  {
    name: 'does not take back what is in flight, done or unknown; what was returned, it does',
    shows: [],
    skip: needs('cancel'),
    run: onQueue(async ({ queue, store, publish, consume }, { passMs }) => {
      await publish(message('a', cancellable(store)))
      const consumer = consume({ inFlightMax: 1 })
      const delivery = await consumer.wait(1)
      checkEqual(await store.cancel(queue, 'a'), false, 'in flight')
      checkEqual(await store.cancel(queue, 'b'), false, 'unknown')
      checkEqual(await consumer.settle(delivery, retry(300)), 'settled', 'the retry')
      checkEqual(await store.cancel(queue, 'a'), true, 'returned')
      await passMs(600)
      checkEqual(idsOf(consumer.got), ['a'], 'deliveries')
      checkEqual(await store.cancel(queue, 'a'), false, 'gone')
    }),
  },
  {
    name: 'of two messages with one id it takes back the older, also after its retry',
    shows: [],
    skip: needsNativeCancel,
    run: onQueue(async ({ queue, store, publish, consume }) => {
      await publish(message('a', { body: '1' }), message('a', { body: '2' }))
      const first = consume({ inFlightMax: 1 })
      const older = await first.wait(1)
      await Promise.all([first.messageSource.stop(), first.settle(older, retry())])
      checkEqual(await store.cancel(queue, 'a'), true, 'the older')
      checkEqual((await consume().wait(1)).message.body, '2', 'what is left')
    }),
  },
  {
    name: 'of two messages with one id it takes back one at a time',
    shows: [],
    skip: needsNativeCancel,
    run: onQueue(async ({ queue, store, publish, consume }) => {
      await publish(message('a', { body: '1' }), message('a', { body: '2' }))
      checkEqual(await store.cancel(queue, 'a'), true, 'the older')
      const consumer = consume({ respond: () => done })
      checkEqual((await consumer.wait(1)).message.body, '2', 'what is left')
    }),
  },
]

export const scheduleCases: readonly QueueCase[] = [
  ...delayCases,
  ...deduplicationCases,
  ...cancelCases,
]
