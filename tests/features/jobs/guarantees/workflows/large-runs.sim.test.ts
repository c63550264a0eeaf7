/** The limits on large workflow runs, which take seconds to reach. */
import { workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { range } from '../helpers.ts'
import { test } from '../virtual-time.ts'

test('a run has 100,000 flow calls and recorded values between two continueAsNew', async ({
  node,
}) => {
  const runs = workflow(node, 'w', {}, ({ isNew, calls }, flow) => {
    if (!isNew)
      return flow.step('a', () => 1).then(() => flow.continueAsNew({ isNew: true, calls }))
    for (let count = 0; count < calls; count++) flow.random()
  })
  expect((await runs.run({ calls: 100_000 })).status).toBe('completed')
  const { id } = await runs.begin({ calls: 100_001 })
  for await (const { status } of runs.watch(id)) if (status === 'parked') break
  expect((await runs.find(id)).parked.error.code).toBe('limit-exceeded')
})

/** How often the function is called for `count` runs that store `values` values and then sleep. */
const cases = [
  { title: 'a short run is replayed', count: 1, values: 25, sleepMs: 1_000, calls: 2 },
  {
    title: 'a run of 32 entries stays in memory',
    count: 1,
    values: 32,
    sleepMs: 59_000,
    calls: 1,
  },
  { title: 'it stays for a minute only', count: 1, values: 32, sleepMs: 61_000, calls: 2 },
  { title: 'at most 2,000 runs stay', count: 2_002, values: 32, sleepMs: 50_000, calls: 2_004 },
]
for (const { title, count, values, sleepMs, calls } of cases) {
  test(title, async ({ node }) => {
    let called = 0
    const runs = workflow(node, 'w', {}, (_, flow) => {
      called += 1
      for (const _ of range(values)) flow.random()
      return flow.sleep('nap', sleepMs)
    })
    await Promise.all(range(count).map(() => runs.run(0)))
    expect(called).toBe(calls)
  })
}
