import assert from 'node:assert/strict'
import { registration, rollout, upstream } from '../../../../src/api/services.ts'
import { check, eventually, names } from '../../harness/checks.ts'
import { request } from '../../harness/scene.ts'
import { cancelsStoredRuns, probe } from '../../probe.ts'
import { httpPeer } from './peers.ts'

const next = { release: 'v2' }

export const probes = [
  probe({
    name: 'rollouts',
    exempt: { order: cancelsStoredRuns },
    covers: ['rollout'],
    engines: ['redis'],
    callers: 8,
    hasBackgroundWork: true,
    nodeOptions: ({ version }) => ({ release: `v${version}` }),
    define: ({ node, version, observe }) =>
      rollout(node, 'web', {
        service: 'web',
        percents: [40 + version, 100],
        everyMs: 1_000,
        callsMin: 20,
        healthy() {
          observe('first')
          return true
        },
      }),
    async run(canary, { id }) {
      await canary.begin(next, { id })
      assert(await canary.cancel(id, 'a change of plan'))
    },
    waits: {
      'run: signal': (canary, id, limit) => canary.run(next, { id, ...limit }),
      'wait: signal': (canary, id, limit) => canary.wait(id, limit),
    },
    reads: { find: (canary, id) => canary.find(id) },
    cases: {
      async 'context/healthy'(scene) {
        for (const version of [1, 2]) {
          const { node } = await request.run('a start', () => scene.start({ version }))
          registration(node, 'web', { address: await httpPeer(scene), ttlMs: 60_000 })
        }
        const [{ node, feature }] = scene.processes
        const web = upstream(node, 'web')
        await request.run('first', () => feature.begin(next))
        await eventually(async () => {
          await Promise.allSettled(
            names('user', 10).map((key) => request.run(key, () => web.run(() => {}, { key }))),
          )
          return scene.contexts.length > 0
        }, 'healthy was not called')
        check(
          scene.contexts.every(({ id, seen = id }) => seen === id),
          'healthy saw another context',
        )
      },
    },
  }),
]
