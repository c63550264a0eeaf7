import { equal } from 'node:assert/strict'
import { aggregate, auditLog, projection } from '../../../../src/api/data.ts'
import { check, eventually, names, pause, succeeds, watch } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'
import { checkFinishesAtStop, checkQueuedContexts, databaseOf, first } from './support.ts'

const counting = { initial: 0, snapshotVersion: 1, apply: (count) => count + 1 }

export const probes = [
  probe({
    name: 'event sourcing',
    covers: ['aggregate'],
    isSimulated: true,
    engines: ['postgres', 'mysql'],
    keys: 'repeatable',
    define: ({ node, version }) =>
      aggregate(node, 'account', {
        ...counting,
        ...(version === 2 && { version, upgrade: [String], writeVersion: 1 }),
      }),
    run: (accounts, { key, id }, { observe }) =>
      accounts.run(key, () => {
        observe(id)
        return [id]
      }),
    waits: {
      'run: signal': (accounts, key, limit) => accounts.run(key, () => ['paid'], limit),
      'events: signal': (accounts, key, limit) => first(accounts.events(key, limit)),
      'erase: signal': (accounts, key, limit) => accounts.erase(key, limit),
    },
    reads: {
      get: (accounts, key) => accounts.get(key),
      events: (accounts, key) => first(accounts.events(key)),
    },
    writes: {
      methods: {
        run: async (accounts, key) => (await accounts.run(key, () => ['paid'])).state,
        erase: (accounts, key) => accounts.erase(key),
      },
      state: async (accounts, key) => (await accounts.get(key))?.state,
    },
    cases: {
      'context/queued': checkQueuedContexts,
      'shutdown/command': (scene) => checkFinishesAtStop(scene, (own) => own.run('warm')),
      async 'deadlines/append'(scene) {
        const { feature: accounts, link } = await scene.warm()
        const caller = new AbortController()
        function decide() {
          link.hold()
          pause(100).then(() => caller.abort())
          return ['paid']
        }
        const call = watch(accounts.run('ann', decide, { signal: caller.signal }))
        await eventually(() => call.isSettled, 'the signal did not end an append', 2_000)
        equal(call.error.outcome, 'unknown')
        link.heal()
        const repeat = await accounts.run('ann', () => ['paid'], { id: call.error.details.id })
        equal(repeat.state, 1)
      },
      async 'order/commands'(scene) {
        const own = await scene.start()
        const results = await Promise.all(names('call', 9).map((id) => own.run('ann', id)))
        check(
          results.every(({ state }, at) => state === at + 1),
          'a command overtook another',
        )
      },
    },
  }),
  probe({
    name: 'event sourcing',
    variant: 'projection',
    covers: ['projection'],
    engines: ['postgres', 'mysql'],
    callback: 'worker',
    callers: 8,
    hasBackgroundWork: true,
    define(setup) {
      const {
        node,
        version,
        callback,
        scene: { namespace: table },
      } = setup
      const accounts = aggregate(node, 'account', counting)
      const placeholder = setup.scene.engine === 'postgres' ? '$1' : '?'
      const lines = projection(node, 'lines', {
        from: accounts,
        into: databaseOf(setup),
        version,
        ttlMs: 60_000,
        onFailure: 'park',
        tables: { [table]: (name) => `CREATE TABLE ${name} (id varchar(200) PRIMARY KEY)` },
        async apply(tx, id, _, tables) {
          await callback(id)
          await tx.query(`INSERT INTO ${tables[table]} VALUES (${placeholder})`, [id])
        },
      })
      return { accounts, lines, position: '1' }
    },
    async run(feature, { key, id }) {
      feature.position = (await feature.accounts.run(key, () => [id])).position
    },
    waits: {
      'wait: signal': ({ lines, position }, _, limit) => lines.wait(position, limit),
      'wait: timeoutMs': ({ lines, position }, _, limit) => lines.wait(position, limit),
      'rebuild: signal': ({ lines }, _, limit) => lines.rebuild(limit),
      'park: signal': ({ lines }, key, limit) => lines.park(key, limit),
      'resume: signal': ({ lines }, key, limit) => lines.resume(key, limit),
    },
    reads: { parked: ({ lines }) => lines.parked() },
    cases: {
      async 'shutdown/rebuild'(scene) {
        const own = await scene.warm()
        const proceed = scene.block('warm')
        const rebuild = own.feature.lines.rebuild()
        watch(rebuild)
        await eventually(() => scene.calls.length === 2, 'the rebuild applied nothing')
        const stop = watch(own.node.stop({ drainMs: 120_000 }))
        await pause(400)
        check(!stop.isSettled, 'stop() did not wait for the `apply` of a rebuild')
        proceed()
        await succeeds(rebuild, 'the last page of a rebuild')
      },
    },
    exempt: {
      'isolation/hanging key':
        'A projection applies events in one order, so it waits for an `apply` that hangs.',
    },
  }),
  probe({
    name: 'audit log',
    covers: ['auditLog'],
    engines: ['postgres', 'mysql'],
    callers: 12,
    define: (setup) => ({ log: auditLog(setup.node, 'refunds'), database: databaseOf(setup) }),
    run: ({ log, database }, { id }, { version }) =>
      database.transaction((tx) => log.append(tx, version === 1 ? { id } : { id, by: 'ada' })),
    waits: {
      'list: signal': ({ log }, _, limit) => first(log.list(limit)),
      'verify: signal': ({ log }, _, limit) => log.verify(limit),
    },
    reads: { list: ({ log }) => first(log.list()), verify: ({ log }) => log.verify() },
  }),
]
