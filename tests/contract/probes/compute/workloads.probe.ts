import { agent, autoscaler, customLoad, supervisor, workload } from '../../../../src/api/compute.ts'
import { eventually, succeeds } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'
import { finishesAtStop } from '../jobs/shared.ts'

const command = ['sleep', '600']
const common = { isExperimental: true, engines: ['redis'] } as const
const defineWeb = (node) => workload(node, 'web', { command, copies: 1 })
const requested = (scene) => scene.once('requested', () => [])

export const probes = [
  probe({
    ...common,
    name: 'workloads',
    covers: ['workload', 'agent'],
    define({ node }) {
      agent(node, 'machine', { allow: [command], ttlMs: 60_000 })
      return defineWeb(node)
    },
    run: (web) => web.scale(1),
    cases: {
      'shutdown/changes': finishesAtStop((web) =>
        Promise.all([2, 3, 0].map((copies) => web.scale(copies))),
      ),
      async 'shutdown/handover'(scene) {
        for (const which of ['first', 'next']) {
          const { node, feature } = await scene.start()
          await eventually(
            async () => (await feature.status()).copies.some(({ state }) => state === 'ready'),
            `the ${which} agent ran no replica`,
          )
          await succeeds(node.stop({ drainMs: 120_000 }), 'stop()')
        }
      },
    },
  }),
  probe({
    ...common,
    name: 'autoscaler',
    covers: ['autoscaler'],
    callback: 'worker',
    callers: 1,
    define({ node, scene, callback }) {
      const read = () =>
        Promise.all(
          requested(scene)
            .splice(0)
            .map((id) => callback(id)),
        ).then(() => 1)
      const target = [customLoad('requests', { read, perCopy: 1 })]
      return autoscaler(node, 'web', {
        workload: defineWeb(node),
        copiesMin: 1,
        copiesMax: 2,
        target,
        everyMs: 100,
      })
    },
    run: async (_, { id }, { scene }) => requested(scene).push(id),
  }),
  probe({
    ...common,
    name: 'supervisor',
    covers: ['supervisor'],
    define({ node }) {
      const web = defineWeb(node)
      supervisor(node, 'shop', { workloads: [web], restartsMax: 5, everyMs: 3_000 })
      return web
    },
    run: (web) => web.restart(),
  }),
]
