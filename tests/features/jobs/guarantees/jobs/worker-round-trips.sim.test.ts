/** A worker's round trips are batched and bounded, and go on when the store fails. */

import { job } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { InvalidArgumentError } from '../../../../../src/core/errors/errors.ts'
import { down, onExchange, range } from '../helpers.ts'
import { between, expectBackoff } from '../matchers.ts'
import { gapsOf, hang, test } from '../virtual-time.ts'
import { respondToAll, writesOf } from './helpers.ts'

describe('round trips', () => {
  test('back off to a fraction of ttlMs, and the outage is reported once', async (fixture) => {
    const { node, pass, events, nowMs } = fixture
    const timesMs = []
    await onExchange(node, (_requests, _options, send) =>
      timesMs.push(nowMs()) <= 7 ? down() : send(),
    )
    job(node, 'a').consume(hang, { ttlMs: 2_400 })
    await pass(6_000)
    const gapsMs = gapsOf(timesMs)
    expectBackoff(gapsMs.slice(0, 7), { firstMaxMs: 200, longestMs: [100, 800] })
    const fields = { task: 'the worker of job "a"', kind: 'job', name: 'a' }
    expect(events('backgroundFailed')).toMatchObject([
      { ...fields, retryMs: expect.closeTo(gapsMs[0], -0.6) },
    ])
    expect(events('backgroundRecovered')).toMatchObject([{ ...fields, failures: 7 }])
  })

  test('without a response for several seconds are reported', async ({ node, pass, events }) => {
    await onExchange(node, (_requests, _options, send) => pass(10_000).then(send))
    job(node, 'a').consume(hang)
    await pass(1_000)
    expect(events('backgroundFailed')).toEqual([])
    await pass(8_000)
    expect(events('backgroundFailed')).toMatchObject([
      { name: 'a', errorCode: 'deadline-exceeded' },
    ])
  })

  test('of a name that keeps failing are sent alone', async ({ node, pass }) => {
    const failed = []
    await onExchange(node, (requests, _options, send) => {
      const names = requests.map(({ name }) => name)
      return names.includes('bad') ? down(failed.push(names)) : send()
    })
    await job(node, 'good').begin(1, { id: 'x' })
    for (const name of ['bad', 'good']) job(node, name).consume(() => 'done')
    await pass(3_000)
    expect(failed.length).toBeGreaterThan(3)
    expect(failed.slice(-2)).toEqual([['bad'], ['bad']])
    expect(await job(node, 'good').find('x')).toMatchObject({ result: 'done' })
  })

  test('store results and refill their slots together', async ({ node, pass }) => {
    const work = job(node, 'a')
    await work.beginAll(range(9).map((input) => ({ input })))
    let trips = 0
    await onExchange(node, (_requests, _options, send) => send(++trips))
    const roundEnds = [100, 200, 300].map((ms) => pass(ms))
    work.consume((at) => roundEnds[Math.floor(at / 3)], { concurrency: 3 })
    await pass(1_000)
    expect((await work.stats()).completed).toBe(9)
    expect(trips).toBeLessThan(2 * roundEnds.length)
  })

  for (const [title, count, result, largest] of [
    ['a few hundred results', 600, 1, between(20, 500)],
    ['about 2 MB of results', 4, 'x'.repeat(700_000), between(1, 3)],
  ]) {
    test(`hold at most ${title}`, async ({ node, pass }) => {
      const work = job(node, 'a')
      await work.beginAll(range(count).map((input) => ({ input })))
      const seen = []
      await onExchange(node, (requests, _options, send) =>
        send(seen.push(writesOf(requests).length)),
      )
      const ready = pass(200)
      work.consume(() => ready.then(() => result), { concurrency: count })
      await pass(400)
      expect(Math.max(...seen)).toEqual(largest)
      expect((await work.stats()).completed).toBe(count)
    })
  }

  test('go on while the row of a finished job is locked', async ({ node, pass }) => {
    let isLocked = true
    await onExchange(node, async (requests, _options, send) => {
      await pass(1)
      const isBlocked = isLocked && writesOf(requests).some(({ id }) => id === 'x')
      return isBlocked ? respondToAll(requests, { outcome: 'locked' }) : send()
    })
    const work = job(node, 'a')
    work.consume((input) => input)
    await work.begin('first', { id: 'x' })
    await pass(50)
    expect(await work.run('second')).toEqual({ status: 'completed', result: 'second' })
    expect((await work.find('x')).status).toBe('running')
    isLocked = false
    await pass(500)
    expect(await work.find('x')).toMatchObject({ result: 'first', attempt: 1 })
  })

  test('find a refused value although the server disconnects', async (fixture) => {
    const { node, pass, events, nowMs } = fixture
    let untilMs = 0
    await onExchange(node, async (requests, _options, send) => {
      if (nowMs() < untilMs) return down()
      if (!JSON.stringify(requests).includes('poison')) return send()
      untilMs ||= nowMs() + 500
      throw new InvalidArgumentError('bad value')
    })
    const work = job(node, 'a')
    work.consume((_, { log }) => Promise.all([log('before'), log('poison'), log('after')]))
    await work.begin(1, { id: 'x' })
    await pass(450)
    expect(events('jobWriteRefused')).toEqual([])
    await pass(2_000)
    expect(events('jobWriteRefused')).toHaveLength(1)
    expect(await work.find('x')).toMatchObject({
      status: 'completed',
      logs: [{ line: 'before' }, { line: 'after' }],
    })
  })
})
