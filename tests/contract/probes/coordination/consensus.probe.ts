import { consensus, raft, stateMachine } from '../../../../src/api/coordination.ts'
import { check, names, succeeds, watch } from '../../harness/checks.ts'
import { request } from '../../harness/scene.ts'
import { probe } from '../../probe.ts'
import { checkContexts, endsOnTime, tempFolder } from './shared.ts'

const trio = ['p0', 'p1', 'p2']
const self = ({ node }) => node.runtime.identity.process
const protocolOf = (own, members, timeoutMs = 60_000) =>
  raft({ members, folder: `${tempFolder(own.scene)}/${self(own)}`, timeoutMs })

const machine = (own, name, protocol, version = 1) =>
  stateMachine(own.node, name, {
    protocol,
    version,
    initial: {},
    apply(state, [key, value]) {
      own.observe()
      if (key === 'bad') throw new Error('this command always fails')
      state[key] = value
    },
  })

export const probes = [
  probe({
    name: 'consensus',
    covers: ['stateMachine', 'consensus'],
    engines: ['redis'],
    hasBackgroundWork: true,
    // The shared cases start and stop processes freely, so each is a group of its own.
    define: (own) => machine(own, self(own), protocolOf(own, [self(own)])),
    async run(group, { key, id }, { observe }) {
      await group.run([key, id])
      const found = await group.read((state) => {
        observe(id)
        return state[key]
      })
      check(found === id, `read ${found} after writing ${id}`)
    },
    register: {
      write: (group, key, value) => group.run([key, value]),
      read: (group, key) => group.read((state) => state[key]),
    },
    waits: {
      'run: signal': (group, key, limit) => group.run([key, 1], limit),
      'read: signal': (group, _, limit) => group.read(() => 1, limit),
      'backup: signal': (group, _, limit) => group.backup(limit),
    },
    cases: {
      async 'context/batches'(scene) {
        const own = await scene.define()
        await Promise.all(names('caller', 40).map((id) => request.run(id, () => own.complete(id))))
        checkContexts(scene)
      },
      async 'deadlines/no majority'(scene) {
        const own = await scene.start()
        const winners = (name, timeoutMs?) =>
          consensus(own.node, name, { protocol: protocolOf(own, trio, timeoutMs) })
        const hasty = machine(own, 'hasty', protocolOf(own, trio, 200))
        await endsOnTime({
          'run: timeoutMs': hasty.run(['key', 1]),
          'read: timeoutMs': hasty.read(() => 1),
          'propose: timeoutMs': winners('brief', 200).propose('key', 1),
          'propose: signal': winners('patient').propose('key', 1, {
            signal: AbortSignal.timeout(200),
          }),
        })
      },
      async 'isolation/failing command'(scene) {
        const own = await scene.warm()
        const bad = watch(own.run('bad'))
        await own.complete('good')
        check(/always fails/.test(bad.error?.message), 'the caller did not get the cause')
      },
      async 'deploys/canary'(scene) {
        const all = [await scene.start(), await scene.start(), await scene.start()]
        const member = (own, version) => machine(own, 'shared', protocolOf(own, trio), version)
        let [old, , canary] = all.map((own) => member(own, 1))
        for (const [value, version] of [2, 1].entries()) {
          await succeeds(
            canary.read(() => 1),
            'a read before the deploy',
          )
          await canary.stop()
          canary = member(all[2], version)
          await succeeds(
            old.run(['key', value], { id: `${value}` }),
            `a write beside version ${version}`,
          )
          const found = await succeeds(
            canary.read((state) => state.key),
            `a read of version ${version}`,
          )
          check(found === value, `version ${version} misses a write`)
        }
      },
    },
    exempt: {
      'deploys/rolling':
        'All members must apply the same commands, so there is no rollback once a new `version` has written.',
      'visibility/late subscription': 'Its members subscribe to no server.',
      cost: 'Each member holds the whole state, and its periodic snapshots copy all of it.',
    },
  }),
]
