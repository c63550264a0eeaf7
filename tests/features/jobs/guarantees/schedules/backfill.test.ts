/** `missed: 'all'` together with `overlap: 'replace'`. */
import { schedule } from 'holdfast/compute'
import { job, schedules, workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { test } from '../virtual-time.ts'

const options = { missed: 'all', overlap: 'replace' }
const timing = { cron: '*/10 * * * * *', timeZone: 'UTC' }
const set = (node, to) => schedules(node, 'x', { to, ...options }).set('a', timing)

for (const [name, define] of Object.entries({
  job(node, work) {
    const to = job(node, 'x')
    to.consume((_, context) => work(context))
    return set(node, to)
  },
  workflow: (node, work) =>
    set(
      node,
      workflow(node, 'x', {}, (_, flow) => flow.step('a', work)),
    ),
  function: (node, work) => schedule(node, 'x', { ...timing, ...options, run: work }),
})) {
  test(`a backfilled ${name} finishes, unless it hangs`, async ({ deploy, pass }) => {
    const ends = []
    const app = (node) =>
      define(node, async ({ signal }) => {
        await sleep(node.runtime.timers, ends.length === 2 ? 1e9 : 4_000, { signal }).catch(
          () => {},
        )
        ends.push(signal.aborted)
      })
    const first = await deploy(app)
    await first.app
    await pass(500)
    await first.node.stop()
    await pass(60_000)
    await deploy(app)
    await pass(126_000)
    expect(ends.length).toBeGreaterThanOrEqual(17)
    expect(ends.flatMap((wasAborted, at) => (wasAborted ? [at] : []))).toEqual([2])
  })
}
