import { queue } from '../../../../src/api/messaging.ts'
import { check, names, pause, succeeds, watch } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'
import { finishesAtStop, first, idOf, inOrder, payloadOf, versioned } from '../jobs/shared.ts'

const ttlMs = 60_000
const sendLater = (orders, id) => orders.send(id, { id, delayMs: 3_600_000 })
const send = (orders, _, limit) => orders.send('waited', limit)
const sendAll = (orders, _, limit) => orders.sendAll([{ payload: 'waited' }], limit)
const common = {
  name: 'queues and delivery',
  callback: 'worker',
  isSimulated: true,
  excess: 'stored',
  takesPadding: true,
  run: (orders, { key, id, padding }, { version }) =>
    orders.send(payloadOf(version, id, padding), { key }),
} as const

const single = {
  ...common,
  hasBackgroundWork: true,
  define({ node, scene, version, callback }) {
    const orders = queue(node, 'orders', versioned(version))
    orders.consume((payload, { signal }) => callback(idOf(version, payload), signal), {
      concurrency: 8,
      ttlMs,
      ...scene.tuning.retries,
    })
    return orders
  },
  waits: {
    'send: signal': send,
    'send: waitMs': send,
    'sendAll: signal': sendAll,
    'sendAll: waitMs': sendAll,
    'deadLetters: signal': (orders, _, limit) => first(orders.deadLetters(limit)),
  },
  reads: {
    stats: (orders) => orders.stats(),
    deadLetters: (orders) => first(orders.deadLetters()),
  },
  writes: {
    methods: {
      send: sendLater,
      sendAll: (orders, id) => orders.sendAll([{ payload: id, id, delayMs: 3_600_000 }]),
      cancel: (orders, id) => orders.cancel(id),
      discard: (orders, id) => orders.discard([id]),
    },
    state: (orders, id) => orders.cancel(id),
  },
  exempt: {
    'deadlines/long limit':
      '`waitMs` waits for capacity. A send that the server does not answer fails at the timeout of the driver, because a repeat could store the message twice.',
  },
} as const

export const probes = [
  probe({
    ...single,
    covers: ['queue'],
    keys: 'exclusive',
    cases: {
      'shutdown/batches': finishesAtStop((orders) =>
        Promise.all(names('later', 1_500).map((id) => sendLater(orders, id))),
      ),
      async 'shutdown/full'(scene) {
        const { node } = await scene.start()
        const small = queue(node, 'small', { lengthMax: 1 })
        // The limit is soft.
        while (await small.send('filler').catch(() => false)) await pause(100)
        const sending = small.send('waited', { waitMs: 120_000 })
        const call = watch(sending)
        await succeeds(node.stop({ drainMs: 120_000 }), 'stop() during a wait for capacity')
        await succeeds(Promise.allSettled([sending]), 'the wait')
        check(call.error?.outcome === 'not-applied', 'the wait ended wrongly', call.error)
      },
      'order/cancel': inOrder(
        [sendLater, (orders, id) => orders.cancel(id), sendLater],
        (orders, id, [, isCancelled]) => isCancelled && orders.cancel(id),
      ),
    },
  }),
  probe({
    ...common,
    variant: 'batches',
    covers: [],
    engines: ['redis'],
    define({ node, scene, version, callback }) {
      const orders = queue(node, 'orders', versioned(version))
      const handle = ([{ payload }], { signal }) => callback(idOf(version, payload), signal)
      // Each consumer makes one call at a time.
      for (const _ of [1, 2, 3, 4])
        orders.consumeAll(handle, { batchMax: 1, ttlMs, ...scene.tuning.retries })
      return orders
    },
  }),
  probe({
    ...single,
    variant: 'broker',
    covers: [],
    engines: ['nats', 'rabbitmq'],
    isSimulated: undefined,
    run: (orders, { id, padding }, { version }) =>
      orders.send(payloadOf(version, id, padding), { id }),
  }),
]
