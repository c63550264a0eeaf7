import { describe, expect, it } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { job } from '../../../src/api/jobs.ts'
import { outbox, queue } from '../../../src/api/messaging.ts'
import { sleep } from '../../../src/api/runtime.ts'
import { createNode } from '../../../src/node/holdfast.ts'
import * as monitor from '../../../src/node/unclaimed/monitor.ts'
import { inVirtualTime } from '../../../src/testing/world.ts'
import { defineRelease, insertOutboxRow, strandedNames, strandWork } from './release.ts'

function withProcesses(body) {
  return () =>
    inVirtualTime(async (_, runtime) => {
      const nodes = []
      const events = []
      function process() {
        const observer = { event: (name, fields) => void events.push({ event: name, ...fields }) }
        const options = { namespace: 'shop', otherwise: sqlite('/shop.db'), runtime }
        const { node } = createNode(
          { ...options, observe: [observer] },
          { loadMonitor: async () => monitor },
        )
        nodes.push(node)
        return node
      }
      const named = (event: string) =>
        events.flatMap((one) => (one.event === event ? `${one.kind} ${one.name}` : [])).sort()
      await body({ process, named, pass: (ms) => sleep(runtime.timers, ms) })
      expect(named('unclaimedWorkNotChecked')).toEqual([])
      await Promise.all(nodes.map((node) => node.stop()))
    })
}

async function startWorker(node) {
  job(node, 'other').consume(() => {})
  await node.start()
  return node
}

describe('due work of a name that no process serves', () => {
  it(
    'is reported once for each kind, and again when it has a process',
    withProcesses(async ({ process, named, pass }) => {
      await strandWork(process(), 1_000)
      const renamed = await startWorker(process())
      await pass(60_000)
      expect(named('workUnclaimed')).toEqual([])
      const { unclaimed } = await renamed.publications.read()
      expect(unclaimed.names.map(([labels]) => labels.join(' ')).sort()).toEqual(strandedNames)
      await pass(140_000)
      expect(named('workUnclaimed')).toEqual(strandedNames)

      const restored = process()
      defineRelease(restored, 'old')
      await restored.start()
      await pass(70_000)
      expect(named('workClaimed')).toEqual(strandedNames)
    }),
  )

  it(
    'is not reported while a deploy replaces its process',
    withProcesses(async ({ process, named, pass }) => {
      await startWorker(process())
      await strandWork(process(), 1_000)
      await pass(45_000)
      const next = process()
      defineRelease(next, 'old')
      await next.start()
      await pass(100_000)
      expect(named('workUnclaimed')).toEqual([])
    }),
  )

  it(
    'is not reported if it is paused, or if its consumer only holds back',
    withProcesses(async ({ process, named, pass }) => {
      const serving = process()
      const held = queue(serving, 'held').consume(() => {}, { concurrency: 1 })
      await serving.start()
      await held.pause(true)
      const sender = await startWorker(process())
      await queue(sender, 'held').send(1)
      await job(sender, 'paused').pause()
      await job(sender, 'paused').begin(1)
      await pass(200_000)
      expect(named('workUnclaimed')).toEqual([])
      await serving.stop()
      await pass(130_000)
      expect(named('workUnclaimed')).toEqual(['queue held'])
    }),
  )

  it(
    'is reported for an outbox, and for a destination that no relay defines',
    withProcesses(async ({ process, named, pass }) => {
      const node = process()
      outbox(node, 'events')
      await node.start()
      await insertOutboxRow(node, 'old', 'queue/orders')
      await insertOutboxRow(node, 'events', 'queue/gone')
      await pass(80_000)
      expect(named('workUnclaimed')).toEqual(['outbox destination gone', 'outbox old'])
      const { 'outbox-backlogs/events': gauges } = await node.publications.read()
      expect(gauges).toMatchObject({ waiting: 1, dead: 0 })
      expect(gauges.oldestMs).toBeGreaterThanOrEqual(90_000)
    }),
  )

  it(
    'is found among many retired names, of which a check reads a few',
    withProcesses(async ({ process, named, pass }) => {
      const node = await startWorker(process())
      const store = await node.port('jobs')
      for (let index = 0; index < 40; index += 1) await store.declare(`retired-${index}`, 'job')
      await job(node, 'stranded').begin(1)
      const { counts } = store
      let reads = 0
      store.counts = (name) => {
        reads += 1
        return counts(name)
      }
      await pass(60_000)
      expect(reads).toBeLessThanOrEqual(10)
      await pass(360_000)
      expect(named('workUnclaimed')).toEqual(['job stranded'])
    }),
  )
})
