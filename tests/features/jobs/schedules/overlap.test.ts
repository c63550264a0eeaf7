import { expect, it } from 'vitest'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { job } from '../../../../src/features/jobs/job/job.ts'
import { schedules } from '../../../../src/features/jobs/schedules/schedules.ts'
import { workflow } from '../../../../src/features/jobs/workflow/workflow.ts'
import { eventRecorder } from '../../../../src/testing/event-recorder.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

function test(name, body) {
  it(name, () => {
    const { events, observer } = eventRecorder()
    const run = ({ node, ...more }) => {
      const pass = (ms, signal) => sleep(node.runtime.timers, ms, { signal })
      const count = (event) => events.filter((one) => one.name === event).length
      const runs = { ids: [], active: 0, most: 0 }
      /** Works until its signal aborts, and then cleans up. */
      async function work({ id, signal }, cleanupMs) {
        runs.ids.push(id)
        runs.most = Math.max(runs.most, ++runs.active)
        await pass(3_600_000, signal).catch(() => {})
        await pass(cleanupMs)
        runs.active -= 1
      }
      return body({ node, pass, count, runs, work, ...more }).finally(() =>
        node.stop({ drainMs: 0 }),
      )
    }
    return withNode(run, { observe: [observer] })()
  })
}

async function replacing(node, to, everyMs = 10_000) {
  await schedules(node, 'rebuild', { to, overlap: 'replace' }).set('a', { everyMs })
  await node.start()
}

test('replace begins the next job when the previous handler has returned', async (given) => {
  const { node, pass, runs, work } = given
  const rebuild = job(node, 'rebuild')
  rebuild.consume(
    (_, context) => {
      void context.log('started')
      return work(context, 3_000)
    },
    { concurrency: 4 },
  )
  await replacing(node, rebuild)
  await pass(48_000)
  expect(runs).toMatchObject({ ids: { length: 4 }, most: 1 })
  expect(await rebuild.find(runs.ids[0])).toMatchObject({
    status: 'cancelled',
    attempts: [],
    logs: [{ line: 'started' }],
  })
})

test('replace waits for the step of a workflow', async ({ node, pass, runs, work }) => {
  const rebuild = workflow(node, 'rebuild', {}, (_, flow) =>
    flow.step('index', (context) => work(context, 3_000)),
  )
  await replacing(node, rebuild)
  await pass(48_000)
  expect(runs).toMatchObject({ ids: { length: 4 }, most: 1 })
})

test('replace cancels a handler that ignores its signal, after a grace period', async (given) => {
  const { node, pass, count } = given
  const rebuild = job(node, 'rebuild')
  rebuild.consume(() => new Promise(() => {}), { concurrency: 4 })
  await replacing(node, rebuild, 2_000)
  await pass(13_000)
  expect(await rebuild.stats()).toMatchObject({ running: 1, cancelled: 0 })
  await pass(2_000)
  expect(await rebuild.stats()).toMatchObject({ running: 1, cancelled: 1 })
  expect(count('scheduleReplaceTimedOut')).toBe(1)
})

test('replace cancels a job that waits for its retry', async ({ node, pass }) => {
  const rebuild = job(node, 'rebuild')
  const backoff = { baseMs: 3_600_000, capMs: 3_600_000 }
  rebuild.consume(() => Promise.reject(new Error('down')), { backoff })
  await replacing(node, rebuild)
  await pass(35_000)
  expect(await rebuild.stats()).toMatchObject({ delayed: 1, cancelled: 2 })
})

test('a replaced job runs to its end when an operator retries it', async (given) => {
  const { node, pass, runs, work } = given
  const rebuild = job(node, 'rebuild')
  const handler = (_, context) =>
    runs.ids.includes(context.id)
      ? context.log('again').then(() => pass(3_000, context.signal))
      : work(context, 0)
  rebuild.consume(handler, { concurrency: 4 })
  await replacing(node, rebuild)
  await pass(22_000)
  expect(await rebuild.retry(runs.ids[0])).toBe(true)
  expect(await rebuild.wait(runs.ids[0])).toMatchObject({ status: 'completed' })
})

test('a job that only logs never reads its journal', async ({ node, pass }) => {
  const store = await node.port('jobs')
  const { journal } = store
  let reads = 0
  store.journal = (...values) => {
    reads += 1
    return journal(...values)
  }
  const mail = job(node, 'mail')
  mail.consume(async (_, { log }) => {
    for (let line = 0; line < 5; line += 1) await Promise.all([log('a'), log('b'), pass(900)])
  })
  await node.start()
  expect([(await mail.run(1)).status, reads]).toEqual(['completed', 0])
})

for (const backlogMs of [9_500, 25_000, 29_500]) {
  test(`replace lets its job complete behind a backlog of ${backlogMs} ms`, async (given) => {
    const { node, pass } = given
    const rebuild = job(node, 'rebuild')
    let completed = 0
    async function handler(input, { signal }) {
      if (input === 'other') await rebuild.begin('other')
      await pass(input === 'other' ? 500 : 4_000, signal)
      if (input !== 'other') completed += 1
    }
    rebuild.consume(handler)
    await rebuild.beginAll(Array.from({ length: backlogMs / 500 }, () => ({ input: 'other' })))
    await replacing(node, rebuild)
    await pass(130_000)
    expect(completed).toBeGreaterThanOrEqual(2)
    expect(await rebuild.stats()).toMatchObject({ cancelled: 0 })
  })
}

for (const overlap of ['forbid', 'replace']) {
  test(`${overlap} applies to the job of a key that was deleted and set again`, async (given) => {
    const { node, pass, runs, work } = given
    const rebuild = job(node, 'rebuild')
    rebuild.consume((_, context) => work(context, 500), { concurrency: 4 })
    const set = schedules(node, 'rebuild', { to: rebuild, overlap })
    await set.set('a', { everyMs: 10_000 })
    await node.start()
    await pass(12_000)
    for (let round = 0; round < 2; round += 1) {
      await set.delete('a')
      expect(await set.find('a')).toBeUndefined()
      await set.set('a', { everyMs: 5_000 })
    }
    await pass(8_000)
    expect(runs).toMatchObject({ ids: { length: overlap === 'forbid' ? 1 : 2 }, most: 1 })
  })
}
