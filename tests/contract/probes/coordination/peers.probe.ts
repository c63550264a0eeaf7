import { distributedSnapshot } from '../../../../src/api/coordination.ts'
import { dht, gossip, keyspace, lwwMap } from '../../../../src/api/data.ts'
import { check, eventually, names, succeeds, watch } from '../../harness/checks.ts'
import { request } from '../../harness/scene.ts'
import { probe } from '../../probe.ts'
import { checkContexts, endsOnTime, tempFolder, watchWaits } from './shared.ts'

const experimental = { isExperimental: true, engines: ['redis'] } as const
const self = ({ node }) => node.runtime.identity.process
const graceful = { drainMs: 120_000 }

const carts = (own, name, members, timeoutMs = 60_000) =>
  keyspace(own.node, name, {
    members,
    copies: members.length,
    folder: `${tempFolder(own.scene)}/${self(own)}`,
    consistency: 'causal',
    merge: Math.max,
    timeoutMs,
  })

const money = (own, name, members) =>
  distributedSnapshot(own.node, name, {
    members,
    record: () => 1,
    receive: () => own.observe(),
    restore() {},
  })

export const probes = [
  probe({
    ...experimental,
    name: 'gossip',
    covers: ['gossip'],
    define: ({ node }) => gossip(node, 'tills', { state: lwwMap(), everyMs: 60_000 }),
    run: async ({ state }, { key, id }) => state.set(key, id),
    waits: watchWaits,
    cases: {
      async 'shutdown/handover'(scene) {
        const [staying, leaving] = [await scene.start(), await scene.warm()]
        await succeeds(leaving.node.stop(graceful), 'stop()')
        check(staying.feature.state.get('warm') === 'warm', 'a change was lost')
      },
    },
  }),
  probe({
    ...experimental,
    name: 'hash table',
    covers: ['dht'],
    define: ({ node }) => dht(node, 'thumbnails', { copies: 2 }),
    run: (table, { key, id }) => table.set(key, id),
    waits: { 'get: signal': (table, key, limit) => table.get(key, limit) },
    cases: {
      async 'shutdown/sent write'(scene) {
        const [staying, leaving] = [await scene.start(), await scene.start()]
        const write = watch(leaving.run('late'))
        await new Promise(setImmediate)
        await succeeds(leaving.node.stop(graceful), 'stop()')
        check(!write.hasFailed, `stop() cut off a write: ${write.error?.message}`)
        check((await staying.feature.get('late')) === 'late', 'a value was lost')
      },
    },
  }),
  probe({
    ...experimental,
    name: 'keyspaces',
    covers: ['keyspace'],
    define: (own) => carts(own, self(own), [self(own)]),
    run: (store, { key, id }, { observe }) =>
      store.update(key, () => {
        observe(id)
        return 1
      }),
    waits: {
      'get: signal': (store, key, limit) => store.get(key, limit),
      'set: signal': (store, key, limit) => store.set(key, 1, limit),
      'update: signal': (store, key, limit) => store.update(key, () => 1, limit),
      'delete: signal': (store, key, limit) => store.delete(key, limit),
      'get: timeoutMs': (_, key, { timeoutMs }, own) =>
        carts(own, 'limited', [self(own)], timeoutMs).get(key),
    },
    cases: {
      async 'context/change'(scene) {
        const own = await scene.define()
        await Promise.all(names('caller', 40).map((id) => request.run(id, () => own.complete(id))))
        checkContexts(scene)
      },
      async 'deadlines/no quorum'(scene) {
        const own = await scene.start()
        const [hasty, patient] = [200, 60_000].map((ms) => carts(own, `in-${ms}`, ['p0', 'p1'], ms))
        const consistency = 'linearizable'
        await endsOnTime({
          timeoutMs: hasty.set('key', 1, { consistency }),
          signal: patient.set('key', 1, { consistency, signal: AbortSignal.timeout(200) }),
        })
      },
    },
  }),
  probe({
    ...experimental,
    name: 'snapshots',
    covers: ['distributedSnapshot'],
    define: (own) => money(own, self(own), [self(own)]),
    run: async (group) => group.restore(await group.take({ timeoutMs: 60_000 })),
    waits: {
      'take: timeoutMs': (group, _, limit) => group.take(limit),
      'take: signal': (group, _, limit) => group.take({ timeoutMs: 60_000, ...limit }),
    },
    cases: {
      async 'context/receive'(scene) {
        const both = [await scene.define(), await scene.define()]
        const groups = both.map((own) => money(own, 'pair', ['p0', 'p1']))
        await Promise.all(
          groups.map((group) => request.run('a request', () => group.take({ timeoutMs: 60_000 }))),
        )
        request.run('a sender', () => groups[0].send('p1', 1))
        await eventually(() => scene.contexts.length > 0, 'nothing was received')
        checkContexts(scene)
      },
      async 'shutdown/restore'(scene) {
        const both = [await scene.start(), await scene.start()]
        const [group] = both.map((own) => money(own, 'pair', ['p0', 'p1']))
        const cut = await group.take({ timeoutMs: 60_000 })
        await succeeds(
          Promise.all([group.restore(cut), both[0].node.stop(graceful)]),
          'a restore before stop()',
        )
      },
      async 'deadlines/absent member'(scene) {
        const both = [await scene.start(), await scene.start()]
        const [group, other] = both.map((own) => money(own, 'pair', ['p0', 'p1']))
        const cut = await group.take({ timeoutMs: 60_000 })
        await other.stop()
        await endsOnTime({
          'take: timeoutMs': group.take({ timeoutMs: 200 }),
          'restore: timeoutMs': group.restore(cut, { timeoutMs: 200 }),
          'restore: signal': group.restore(cut, { signal: AbortSignal.timeout(200) }),
        })
      },
    },
  }),
]
