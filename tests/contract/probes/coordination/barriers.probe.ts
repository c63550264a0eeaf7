import { barrier, latch } from '../../../../src/api/coordination.ts'
import { check, names, pause, succeeds, watch } from '../../harness/checks.ts'
import { meter } from '../../harness/meter.ts'
import { probe } from '../../probe.ts'
import { checkCostOfCallers } from '../../rules/cost.ts'
import { endsOnTime } from './shared.ts'

const meeting = ({ node }) => barrier(node, 'meeting', { parties: 3, ttlMs: 60_000 })

export const probes = [
  probe({
    name: 'barriers',
    covers: ['barrier'],
    isSimulated: true,
    engines: ['redis'],
    callers: 10,
    define: ({ node, version }) =>
      barrier(node, 'stocktake', { parties: 2, ttlMs: 60_000 * version }),
    run: (rounds, { key }) => Promise.all([rounds.enter(key), rounds.enter(key)]),
    waits: { 'enter: signal': (rounds, key, limit) => rounds.enter(key, limit) },
    cases: {
      async 'shutdown/waiting party'(scene) {
        const [leaving, staying] = [await scene.warm(), await scene.warm()]
        const left = watch(meeting(leaving).enter('key'))
        await pause(300)
        const waiting = meeting(staying).enter('key')
        watch(waiting)
        await pause(300)
        leaving.link.delay(50)
        await succeeds(leaving.node.stop({ drainMs: 120_000 }), 'stop()')
        await succeeds(
          Promise.all([waiting, meeting(staying).enter('key'), meeting(staying).enter('key')]),
          'the round',
        )
        check(left.error?.code === 'closed', `the party ended with: ${left.error?.message}`)
      },
      async 'deadlines/waiting party'(scene) {
        const own = await scene.warm()
        const patience = new AbortController()
        const enter = meeting(own).enter('key', { signal: patience.signal })
        await pause(300)
        own.link.hold()
        patience.abort()
        await endsOnTime({ enter })
      },
    },
  }),
  probe({
    name: 'barriers',
    variant: 'latch',
    covers: ['latch'],
    isSimulated: true,
    engines: ['redis'],
    define: ({ node, version }) =>
      latch(node, 'imported', { parties: 2, retainMs: 600_000 * version }),
    async run(imported, { key }) {
      for (const id of ['products', 'prices']) await imported.countDown(key, { id })
      await imported.wait(key)
    },
    waits: { 'wait: signal': (imported, key, limit) => imported.wait(key, limit) },
    simulatedCases: {
      async 'cost/parties'(scene) {
        const { node } = await scene.start()
        await checkCostOfCallers(scene, (parties) => {
          const large = latch(node, `of-${parties}`, { parties })
          return Promise.all(names('party', parties).map((id) => large.countDown('key', { id })))
        })
      },
    },
    cases: {
      async 'cost/other waiters'(scene) {
        const network = await meter(scene)
        const own = await scene.warm({ url: network.url })
        async function bytesBeside(waiters) {
          for (const key of names(`of-${waiters}`, waiters)) watch(own.feature.wait(key))
          await pause(400)
          const samples = []
          for (const key of names(`beside-${waiters}`, 3)) {
            network.bytes = 0
            await own.complete(key)
            await pause(200)
            samples.push(network.bytes)
          }
          return Math.min(...samples)
        }
        const few = await bytesBeside(10)
        const many = await bytesBeside(200)
        check(many < 2 * few, `bytes grew from ${few} to ${many}`)
      },
      async 'shutdown/sent count'(scene) {
        const { feature, link, node } = await scene.warm()
        link.delay(100)
        watch(feature.wait('never'))
        await succeeds(
          Promise.all([feature.countDown('late', { id: 'a' }), node.stop({ drainMs: 120_000 })]),
          'a count before stop()',
        )
      },
    },
  }),
]
