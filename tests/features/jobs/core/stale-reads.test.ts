/** A read whose answer is overtaken by what a worker of the same process reports. */
import { expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { job } from '../../../../src/api/jobs.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { inVirtualTime } from '../../../../src/testing/world.ts'

/** Every read answers a second late. @returns what `watch` gave, as `status attempt progress`. */
function watchedWith(workerStartsMs, handler) {
  return inVirtualTime(async (world, runtime) => {
    const pass = (ms) => sleep(runtime.timers, ms)
    const node = world.node(runtime, { otherwise: sqlite('/a.db'), observe: [] })
    async function port(name) {
      const store = await node.port(name)
      if (name !== 'jobs') return store
      return { ...store, get: (...all) => store.get(...all).finally(() => pass(1_000)) }
    }
    const resize = job({ ...node, port }, 'resize')
    await node.start()
    await resize.begin({}, { id: 'a', delayMs: workerStartsMs })
    resize.consume((_, context) => handler(context, pass))
    const updates = []
    for await (const { status, attempt, progress } of resize.watch('a'))
      updates.push(`${status} ${attempt} ${progress}`)
    await node.stop()
    return updates
  })
}

it('the first read of watch does not hide newer progress', async () => {
  const updates = await watchedWith(500, async ({ progress }, pass) => {
    await progress(50)
    await pass(10_000)
  })
  expect(updates).toEqual(['running 1 50', 'completed 1 50'])
})

it('a later read does not take watch back to an earlier state', async () => {
  let calls = 0
  const updates = await watchedWith(2_000, async ({ progress, runLater }) => {
    if (++calls > 1) return
    await progress(50)
    return runLater(10_000)
  })
  const first = updates.findIndex((update) => update.endsWith(' 50'))
  expect(first).toBeGreaterThan(0)
  expect(updates.slice(first).filter((update) => !update.endsWith(' 50'))).toEqual([])
})
