/** Rate limits, permits and retention, which jobs and workflows have alike. */
import { refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { fixedWindow, leakyBucket, slidingWindow, tokenBucket } from 'holdfast/resilience'
import { describe, expect } from 'vitest'
import { dayMs, fail, idsOf, range } from './helpers.ts'
import { gapsOf, hang, test } from './virtual-time.ts'

/** Each defines a name; with `work`, it also executes it. */
const kinds = {
  job(node, options, work) {
    const made = job(node, 'work', options)
    if (work !== undefined) made.consume(work, { concurrency: 100 })
    return made
  },
  workflow: (node, options, work) =>
    workflow(node, 'work', { ...options, concurrency: work ? 100 : 0 }, (input, flow) =>
      flow.step('a', () => work(input)),
    ),
}
const items = (count) => range(count).map((input) => ({ input }))
const scopes = { name: (limits) => limits, group: (limits) => ({ groups: limits }) }

describe.each(Object.entries(scopes))('the rate limit of a %s', (_, scoped) => {
  /** Two workers. `startsBy` counts the starts until so long after `fromMs`. */
  async function limited({ node, deploy, nowMs, pass }, rate, kind = 'job') {
    const starts = []
    const define = (on) => kinds[kind](on, scoped({ rate }), () => void starts.push(nowMs()))
    await deploy(define)
    const startsWithin = (ms) => {
      const before = starts.length
      return pass(ms).then(() => starts.length - before)
    }
    return { made: define(node), starts, startsWithin }
  }

  for (const kind of Object.keys(kinds)) {
    for (const idleMs of [1_900, 60_000]) {
      test(`lets only the burst of ${kind}s start after ${idleMs} ms of idling`, async (fixture) => {
        const rate = tokenBucket({ count: 5, everyMs: 1_000 })
        const { made, startsWithin } = await limited(fixture, rate, kind)
        await made.run(0)
        await fixture.pass(idleMs)
        const [started] = await Promise.all([startsWithin(150), made.beginAll(items(30))])
        expect([started, await startsWithin(2_000)]).toEqual([5, 10])
      })
    }
  }

  test('has the burst that you give it, and refills at its rate', async (fixture) => {
    const rate = tokenBucket({ count: 1, everyMs: 1_000, burst: 10 })
    const { made, startsWithin } = await limited(fixture, rate)
    expect((await Promise.all([startsWithin(500), made.beginAll(items(10))]))[0]).toBe(10)
    await fixture.pass(6_000)
    expect((await Promise.all([startsWithin(300), made.beginAll(items(10))]))[0]).toBe(6)
  })

  test('spaces starts evenly with a leaky bucket', async (fixture) => {
    const { made, starts } = await limited(fixture, leakyBucket({ count: 4, everyMs: 1_000 }))
    await made.beginAll(items(6))
    await fixture.pass(2_000)
    expect(gapsOf(starts).map((ms) => Math.round(ms / 50) * 50)).toEqual(Array(5).fill(250))
  })

  const windows = { fixed: [fixedWindow, 4, 0], sliding: [slidingWindow, 0, 2] }
  for (const [name, [window, afterEdge, inFirstHalf]] of Object.entries(windows)) {
    test(`allows ${afterEdge} more right after the edge of a full ${name} window`, async (fixture) => {
      const { nowMs, pass } = fixture
      const { made, startsWithin } = await limited(fixture, window({ count: 4, everyMs: 10_000 }))
      await pass(19_000 - (nowMs() % 10_000))
      const [started] = await Promise.all([startsWithin(900), made.beginAll(items(20))])
      expect([started, await startsWithin(1_000)]).toEqual([4, afterEdge])
      // A sliding window frees one start for each quarter that has passed.
      expect(await startsWithin(5_000)).toBe(inFirstHalf)
    })
  }

  test('counts retries', async ({ node, pass }) => {
    let starts = 0
    const mail = job(node, 'mail', scoped({ rate: tokenBucket({ count: 3, everyMs: dayMs }) }))
    mail.consume(() => ++starts && fail(), { backoff: { baseMs: 1, capMs: 1 } })
    await mail.begin(0)
    await pass(5_000)
    expect(starts).toBe(3)
  })

  test('counts each wake-up of a workflow', async ({ node, pass }) => {
    let steps = 0
    const options = scoped({ rate: tokenBucket({ count: 3, everyMs: dayMs }) })
    const made = workflow(node, 'work', options, async (_, flow) => {
      for (;;) await flow.step('a', () => ++steps).then(() => flow.sleep('nap', 1_000))
    })
    await made.begin(0)
    await pass(10_000)
    expect(steps).toBe(3)
  })
})

describe.each(Object.entries(scopes))('the permit of a %s', (_, scoped) => {
  for (const [handlerMs, freedMs] of [
    [2_300, 2_300],
    [60_000, 3_100],
  ]) {
    test(`stays for ${freedMs} ms with a cancelled handler of ${handlerMs} ms`, async (fixture) => {
      const { node, pass, nowMs } = fixture
      const starts = []
      const work = () => starts.push(nowMs()) && pass(handlerMs)
      const made = kinds.job(node, scoped({ permits: 1 }), work)
      await made.begin(0, { id: 'x' })
      await pass(100)
      await made.cancel('x')
      await made.retry('x')
      await pass(4_000)
      expect(gapsOf(starts)).toEqual([expect.closeTo(freedMs, -2)])
    })
  }
})

describe.each(Object.entries(kinds))('a %s:', (_, define) => {
  const limits = {
    'no limit': [{}, 90],
    permits: [{ permits: 4 }, 4],
    groups: [{ groups: { permits: 4 } }, 8],
  }
  for (const [title, [options, limit]] of Object.entries(limits)) {
    test(`with ${title}, ${limit} run at once in two processes`, async ({ node, deploy, pass }) => {
      let started = 0
      const worker = (on) => define(on, options, () => ++started && hang())
      await deploy(worker)
      await worker(node).beginAll(range(90).map((n) => ({ group: n % 2 ? 'odd' : undefined })))
      await pass(900)
      expect(started).toBe(limit)
    })
  }

  const ids = ['cancelled', 'completed', 'failed']
  const retentions = [
    [
      undefined,
      [
        [dayMs, ['failed']],
        [14 * dayMs, []],
      ],
    ],
    [
      3_600_000,
      [
        [3_600_000, ['failed']],
        [14 * dayMs, []],
      ],
    ],
    [30 * dayMs, [[30 * dayMs, []]]],
  ]
  for (const [retainMs, stages] of retentions) {
    test(`with retainMs ${retainMs}, ended ones expire on time`, async (fixture) => {
      const { node, deploy, pass, nowMs } = fixture
      const made = define(node, { retainMs })
      async function keptByWorker() {
        const work = (input) => (input === 'failed' ? refuse('no') : 0)
        const worker = await deploy((on) => define(on, { retainMs }, work))
        await pass(2_000)
        await worker.node.stop()
        return (await idsOf(made.list())).sort()
      }
      await made.beginAll(ids.map((id) => ({ id, input: id })))
      await made.cancel('cancelled')
      const endedAtMs = nowMs()
      let kept = await keptByWorker()
      expect(kept).toEqual(ids)
      for (const [afterMs, expected] of stages) {
        await pass(endedAtMs + afterMs - 3_000 - nowMs())
        expect(await keptByWorker()).toEqual(kept)
        await pass(2_000)
        kept = await keptByWorker()
        expect(kept).toEqual(expected)
      }
    })
  }
})
