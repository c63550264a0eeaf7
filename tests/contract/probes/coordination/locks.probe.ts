import {
  fenceHeaders,
  httpFence,
  lock,
  readWriteLock,
  semaphore,
} from '../../../../src/api/coordination.ts'
import { redis } from '../../../../src/api/drivers/redis.ts'
import { check, eventually, pause, succeeds, watch } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'

const release = async (acquiring) => (await acquiring)?.release()
const ttl = (version) => ({ ttlMs: 90_000 * version })

const rights = {
  callback: 'caller',
  run: (locks, { key, id }, { scene, callback }) =>
    locks.run(key, (held) => callback(id, held.signal), { waitMs: scene.tuning.timeoutMs }),
  waits: {
    'acquire: signal': (locks, key, limit) => release(locks.acquire(key, limit)),
    'tryAcquire: signal': (locks, key, limit) => release(locks.tryAcquire(key, limit)),
    async 'tryAcquire: waitMs'(locks, key, limit) {
      check(await release(locks.tryAcquire(key, limit)), 'a free key was called taken')
    },
    'run: signal': (locks, key, limit) => locks.run(key, () => {}, limit),
    'run: waitMs': (locks, key, limit) => locks.run(key, () => {}, limit),
  },
  reads: {
    list: (locks) => locks.list()[Symbol.asyncIterator]().next(),
    inspect: (locks) => locks.inspect('key'),
  },
} as const

export const probes = [
  probe({
    ...rights,
    name: 'locks',
    covers: ['lock'],
    isSimulated: true,
    excess: 'refused',
    keys: 'exclusive',
    define: ({ node, version }) => lock(node, 'account', ttl(version)),
    waits: {
      ...rights.waits,
      'acquireAll: signal': (locks, key, limit) => release(locks.acquireAll([key, 'b'], limit)),
      'acquireAll: waitMs': (locks, key, limit) => release(locks.acquireAll([key, 'b'], limit)),
    },
    cases: {
      async 'isolation/waiter behind a try'(scene) {
        const [holding, { feature }] = [await scene.warm(), await scene.warm()]
        const held = await holding.feature.acquire('key')
        const [tried, waiting] = [feature.tryAcquire('key'), feature.acquire('key')]
        await tried
        await held.release()
        await succeeds(waiting, 'a wait for a released key', 5_000)
      },
      async 'deadlines/silent release'(scene) {
        const { feature, link } = await scene.warm()
        const caller = new AbortController()
        const work = () => {
          link.hold()
          setTimeout(() => caller.abort(), 100)
        }
        await succeeds(feature.run('a', work, { signal: caller.signal }), 'an aborted run', 3_000)
      },
      async 'shutdown/outage'(scene) {
        const [holding, opening] = [await scene.warm(), await scene.define()]
        opening.link.cut()
        const calls = [
          holding.feature.run('a', holding.link.cut),
          opening.feature.tryAcquire('b', { waitMs: 120_000 }),
        ].map(watch)
        await pause(200)
        await Promise.all([holding, opening].map(({ node }) => node.stop({ drainMs: 0 })))
        await eventually(
          () => calls.every((call) => call.isSettled),
          'a retry never ended after stop()',
          5_000,
        )
      },
    },
  }),
  probe({
    ...rights,
    name: 'locks',
    variant: 'reentrant',
    covers: ['lock'],
    engines: ['redis'],
    keys: 'exclusive',
    define: ({ node, version }) => lock(node, 'account', { ...ttl(version), reentrant: true }),
    run: (locks, { key, id }, { callback }) =>
      locks.run(key, () => locks.run(key, (held) => callback(id, held.signal))),
  }),
  probe({
    ...rights,
    name: 'locks',
    variant: 'redisson',
    covers: ['lock'],
    engines: ['redis'],
    keys: 'exclusive',
    nodeOptions: ({ url, scene }) => ({
      otherwise: redis(url, {
        existing: { order: { format: 'redisson', key: `${scene.namespace}:{key}` } },
      }),
    }),
    define: ({ node, version }) => lock(node, 'order', { ...ttl(version), fence: false }),
    exempt: {
      'isolation/starvation':
        "Redisson's format has no wait queue, so the first request after a release wins.",
    },
  }),
  ...['read', 'write'].map((side) =>
    probe({
      ...rights,
      name: 'locks',
      variant: side,
      covers: ['readWriteLock'],
      engines: ['redis', 'mysql'],
      isSimulated: true,
      ...(side === 'write' && { excess: 'refused' }),
      keys: side === 'read' ? 'repeatable' : 'exclusive',
      define: ({ node, version }) => readWriteLock(node, 'prices', ttl(version))[side],
    }),
  ),
  probe({
    ...rights,
    name: 'semaphores',
    covers: ['semaphore'],
    isSimulated: true,
    excess: 'refused',
    engines: ['redis', 'postgres', 'mysql'],
    keys: 'repeatable',
    define: ({ node, version }) =>
      semaphore(node, 'bank', { ...ttl(version), permits: 1 + version }),
    waits: {
      ...rights.waits,
      'count: signal': (bank, key, limit) => release(bank.acquire(key, { ...limit, count: 2 })),
      'count: waitMs': (bank, key, limit) => release(bank.acquire(key, { ...limit, count: 2 })),
    },
  }),
  probe({
    name: 'fencing',
    covers: ['httpFence'],
    engines: ['postgres'],
    callback: 'caller',
    keys: 'exclusive',
    define: ({ node, version }) => httpFence(node, 'report', ttl(version)),
    async run(fence, { key, id }, { callback }) {
      const request = { headers: fenceHeaders({ token: 7n }) }
      const refusal = await fence.handle(key, request, ({ signal }) => callback(id, signal))
      if (refusal) throw Object.assign(new Error(await refusal.text()), { outcome: 'not-applied' })
    },
  }),
]
