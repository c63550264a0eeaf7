import { expect, it } from 'vitest'
import { schedule } from '../../../src/api/compute.ts'
import { job, schedules, workflow } from '../../../src/api/jobs.ts'
import { saga, tcc } from '../../../src/api/transactions.ts'
import { crashAtEveryStep } from '../../../src/testing/test-node/crash-at-every-step.ts'
import { testNode } from '../../../src/testing/test-node/test-node.ts'

const now = new Date('2027-01-04T08:59:30Z')

/** Each returns a function that makes the feature call `use` with its id. */
const features = {
  'a workflow step'(node, use) {
    const order = workflow(node, 'order', {}, (_, flow) => flow.step('charge', use))
    return () => order.run(null, { id: 'o1' })
  },
  'a saga step'(node, use) {
    const order = saga(node, 'order', { version: 1 }).step('charge', { run: use, pivot: true })
    return () => order.run(null, { id: 'o1' })
  },
  'a TCC step'(node, use) {
    const order = tcc(node, 'order', { version: 1 }).step('charge', {
      try: use,
      confirm: use,
      cancel: use,
    })
    return () => order.run(null, { id: 'o1' })
  },
  'a scheduled run'(node, use) {
    schedule(node, 'report', { cron: '0 9 * * *', timeZone: 'UTC', run: use })
    return () => node.advance(60_000)
  },
  'a scheduled job'(node, use) {
    const report = job(node, 'report')
    report.consume(use)
    const reports = schedules(node, 'reports', { to: report })
    return async () => {
      await reports.set('ann', { cron: '0 9 * * *', timeZone: 'UTC', input: null })
      await node.advance(60_000)
    }
  },
}
const adding =
  (ids) =>
  (...values) =>
    void ids.add(values.at(-1).id)

it.each(Object.entries(features))('two test nodes give %s different ids', async (_, define) => {
  const ids = new Set()
  for (const expected of [1, 2]) {
    const node = testNode({ now })
    const run = define(node, adding(ids))
    await node.start()
    await run()
    await node.stop()
    expect(ids.size).toBe(expected)
  }
})

it.each(Object.entries(features))(
  '%s keeps its id in a crash, and only there',
  async (_, define) => {
    const all = new Set()
    const { points } = await crashAtEveryStep(
      () => {
        const ids = new Set()
        return {
          define: (node) => define(node, adding(ids)),
          run: (run) => run(),
          check() {
            expect(ids.size).toBe(1)
            all.add([...ids][0])
          },
        }
      },
      { now },
    )
    expect(all.size).toBe(points.length + 1)
  },
)

it('a run that is discarded and begun again at the same instant gets new step ids', async () => {
  const ids = new Set()
  const node = testNode({ now })
  const order = workflow(node, 'order', {}, (_, flow) => flow.step('charge', adding(ids)))
  await node.start()
  await order.run(null, { id: 'o1' })
  await order.discard('o1')
  await order.run(null, { id: 'o1' })
  expect([node.now(), ids.size]).toEqual([now, 2])
  await node.stop()
})
