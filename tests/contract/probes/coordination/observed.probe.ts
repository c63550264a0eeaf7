import { z } from 'zod'
import { configuration, leased, membership, swim } from '../../../../src/api/coordination.ts'
import { check, eventually, names } from '../../harness/checks.ts'
import { request } from '../../harness/scene.ts'
import { probe } from '../../probe.ts'
import { firstState, watchWaits } from './shared.ts'

const settings = z.object({ last: z.string(), limits: z.record(z.string(), z.number()) })

const members = {
  covers: ['membership'],
  engines: ['redis'],
  async run(group, _, { node, scene, version }) {
    const { process } = node.runtime.identity
    await scene.once(process, () => group.join({ version: `${version}` }))
    await firstState(group, (list) => list.some((member) => member.process === process))
  },
  waits: watchWaits,
  cases: {
    async 'shutdown/departure'(scene) {
      const [leaving, { feature }] = [await scene.warm(), await scene.warm()]
      await eventually(() => feature.current().length === 2, 'the members did not meet')
      await leaving.node.stop()
      await eventually(
        () => feature.current().length === 1,
        'a stopped member stayed listed',
        3_000,
      )
    },
  },
} as const

export const probes = [
  probe({
    name: 'configuration',
    covers: ['configuration'],
    isSimulated: true,
    engines: ['redis', 'postgres', 'mysql'],
    hasBackgroundWork: true,
    define: ({ node, version }) =>
      configuration(node, 'flags', {
        initial: { last: '', limits: {} },
        schema: version === 1 ? settings : settings.extend({ theme: z.string().default('dark') }),
      }),
    run: (flags, { id }, { observe }) =>
      flags.update((value) => {
        observe(id)
        return { ...value, last: id }
      }),
    waits: watchWaits,
    register: {
      write: (flags, key, limit) =>
        flags.update((value) => ({ ...value, limits: { ...value.limits, [key]: limit } })),
      read: async (flags, key) => flags.current().limits[key],
    },
    writes: {
      methods: {
        update: (flags, key, limit) =>
          flags.update((value) => ({ ...value, limits: { ...value.limits, [key]: limit } })),
      },
      state: async (flags, key) => flags.current().limits[key],
    },
    cases: {
      async 'context/change'(scene) {
        const own = await scene.start()
        await Promise.all(names('caller', 10).map((id) => request.run(id, () => own.complete(id))))
        check(
          scene.contexts.every(({ id, seen }) => id === seen),
          'change lost the context of its caller',
        )
      },
    },
  }),
  probe({
    ...members,
    name: 'membership',
    engines: ['redis', 'postgres', 'mysql'],
    hasBackgroundWork: true,
    define: ({ node, version }) =>
      membership(node, 'workers', { detector: leased({ ttlMs: 60_000 * version }) }),
  }),
  probe({
    ...members,
    name: 'failure detection',
    isExperimental: true,
    define: ({ node }) => membership(node, 'workers', { detector: swim() }),
  }),
]
