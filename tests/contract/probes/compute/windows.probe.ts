import { aggregation, sum, tumbling } from '../../../../src/api/compute.ts'
import { topic } from '../../../../src/api/messaging.ts'
import { check, eventually, names } from '../../harness/checks.ts'
import { meter } from '../../harness/meter.ts'
import { probe } from '../../probe.ts'
import { seesNoOtherContext } from './shared.ts'

const sizeMs = 60_000
const read = (scene, id) => scene.contexts.some((one) => one.id === id)

export const probes = [
  probe({
    name: 'windows',
    covers: ['aggregation'],
    engines: ['redis'],
    hasBackgroundWork: true,
    define({ node, version, observe }) {
      const from = topic(node, 'sales', { partitions: 1 })
      const totals = aggregation(node, 'revenue', {
        from,
        at: ({ at = 10 * sizeMs }) => at,
        key: ({ id }) => observe(id) ?? id,
        value: () => 1,
        summary: sum(),
        window: tumbling({ sizeMs }),
        lateMaxMs: 1_000 * version,
        quietMs: Number.POSITIVE_INFINITY,
        ttlMs: 60_000,
      })
      return { from, totals }
    },
    async run({ from }, { id }, { scene, node }) {
      await from.send({ id })
      await eventually(() => read(scene, id) || node.signal.aborted, 'an event was not read')
    },
    cases: {
      'context/functions': seesNoOtherContext,
      async 'shutdown/handover'(scene) {
        await (await scene.warm()).node.stop()
        const { feature } = await scene.start()
        const results = []
        feature.totals.group('report').consume((result) => void results.push(result))
        await feature.from.send({ id: 'next', at: 20 * sizeMs })
        await eventually(() => results[0]?.value === 1, 'the next process did not close the window')
      },
      async 'isolation/bad event'(scene) {
        const own = await scene.start()
        await own.feature.from.send({ id: 'bad', at: 'no time' })
        await own.complete('good')
        await eventually(
          () => own.events.some(({ name }) => name === 'eventsRejected'),
          'it was not reported',
        )
      },
      async 'cost/state'(scene) {
        const network = await meter(scene)
        const { feature, events } = await scene.start({ url: network.url })
        async function bytesOfOutput() {
          network.bytes = events.length = 0
          await feature.from.send({ id: 'bad', at: 'no time' })
          await eventually(
            () => events.some(({ name }) => name === 'eventsRejected'),
            'there was no output',
          )
          return network.bytes
        }
        const costs = []
        for (const keys of [100, 900]) {
          await feature.from.sendAll(
            names('key', keys).map(() => ({ payload: { id: crypto.randomUUID() } })),
          )
          await bytesOfOutput()
          costs.push(Math.min(await bytesOfOutput(), await bytesOfOutput()))
        }
        check(costs[1] <= 2 * costs[0], `bytes for one output grew from ${costs.join(' to ')}`)
      },
    },
  }),
]
