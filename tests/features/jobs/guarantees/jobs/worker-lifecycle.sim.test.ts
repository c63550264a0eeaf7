/** How a worker is listed, resized and stopped. */
import { job } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { down, onExchange, range } from '../helpers.ts'
import { between } from '../matchers.ts'
import { hang, test } from '../virtual-time.ts'
import { startHanging } from './helpers.ts'

describe('a worker', () => {
  test('is listed with its jobs, oldest first', async ({ node, deploy, pass, nowMs }) => {
    const work = job(node, 'a')
    await work.beginAll(['z', 'y', 'x'].map((id) => ({ id, input: id })))
    const define = (concurrency) => (own) =>
      ['a', 'b'].map((name) => job(own, name).consume(hang, { concurrency }))
    const expected = []
    for (const [concurrency, jobIds, options] of [
      [2, ['y', 'z'], { release: 'v7' }],
      [4, ['x'], {}],
      [1, [], {}],
    ]) {
      const { process, machine } = (await deploy(define(concurrency), options)).node.runtime
        .identity
      const [id, startedAtMs] = [expect.any(String), expect.closeTo(nowMs(), -2)]
      expected.push({
        id,
        process,
        machine,
        ...options,
        concurrency,
        inFlight: jobIds.length,
        jobIds,
        startedAtMs,
      })
      await pass(200)
    }
    expect(await work.workers()).toStrictEqual(expected)
  })

  for (const [ttlMs, listedMs] of [
    [300, 5_000],
    [6_000, 6_000],
    [90_000, 30_000],
  ]) {
    test(`with ttlMs ${ttlMs} is listed while it lives, and for at most ${listedMs} ms after a crash`, async (fixture) => {
      const { node, deploy, pass } = fixture
      const worker = await deploy((own) => [
        job(own, 'a').consume(hang, { ttlMs }),
        job(own, 'b').consume(hang),
      ])
      for (const _ of range(20)) {
        await pass(listedMs / 9)
        expect(await job(node, 'a').workers()).toHaveLength(1)
      }
      worker.kill()
      await pass(listedMs)
      expect(await job(node, 'a').workers()).toEqual([])
    })
  }

  test('can be resized, and leaves the list when it stops', async (fixture) => {
    const { pass } = fixture
    const { work, worker, contexts } = await startHanging(fixture)
    await work.beginAll(range(4).map((input) => ({ input })))
    await pass(50)
    worker.resize(3)
    await pass(50)
    expect(contexts.length).toBe(3)
    expect(await work.workers()).toMatchObject([{ concurrency: 3, inFlight: 3 }])
    await worker.stop({ drainMs: 0 })
    worker.resize(5)
    await pass(50)
    expect(contexts.length).toBe(3)
    expect(await work.workers()).toEqual([])
    expect(await work.stats()).toMatchObject({ running: 0, waiting: 5 })
  })

  test('stops as soon as its last job has ended', async ({ node, pass, nowMs }) => {
    const work = job(node, 'a')
    const worker = work.consume(() => pass(300))
    await work.beginAll([{ input: 1 }, { input: 2 }])
    await pass(100)
    const beganMs = nowMs()
    await worker.stop()
    expect(nowMs() - beganMs).toBeCloseTo(200, -2)
    expect(await work.stats()).toMatchObject({ completed: 1, waiting: 1 })
  })

  test('waits a few seconds at most for its last writes, and then sends nothing', async (fixture) => {
    const { node, pass, nowMs } = fixture
    const { worker, signal } = await startHanging(fixture)
    let calls = 0
    await onExchange(node, () => down(++calls))
    const beganMs = nowMs()
    await worker.stop({ drainMs: 500 })
    expect(nowMs() - beganMs).toEqual(between(1_000, 6_000))
    expect(signal.reason.name).toBe('ClosedError')
    calls = 0
    await pass(40_000)
    expect(calls).toBe(0)
  })
})
