/** A worker keeps its leases while it can, and aborts the handler when one ends. */
import { job } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { down, onExchange } from '../helpers.ts'
import { between } from '../matchers.ts'
import { gapsOf, test } from '../virtual-time.ts'
import { respondToAll, startHanging, writesOf } from './helpers.ts'

const isProbe = (requests) => writesOf(requests).every(({ move }) => move?.isProbe)

describe('a lease', () => {
  test('is renewed well within ttlMs, and probed every few seconds, until its job ends', async (fixture) => {
    const { node, pass, nowMs } = fixture
    const timesMs = { renewals: [], probes: [] }
    await onExchange(node, (requests, _options, send) => {
      for (const { move } of writesOf(requests))
        timesMs[move.isProbe ? 'probes' : 'renewals'].push(nowMs())
      return send()
    })
    const { work } = await startHanging(fixture, { ttlMs: 12_000 })
    await pass(16_500)
    expect(Math.max(...gapsOf(timesMs.renewals))).toEqual(between(1_200, 6_000))
    expect(Math.max(...gapsOf(timesMs.probes))).toEqual(between(1_000, 8_000))
    await work.cancel('x')
    await pass(100)
    const count = Object.values(timesMs).flat().length
    await pass(12_000)
    expect(Object.values(timesMs).flat()).toHaveLength(count)
  })

  test('survives failed renewals, which a successful probe does not hide', async (fixture) => {
    const { node, pass, events, nowMs } = fixture
    const failuresMs = []
    const outageEndMs = nowMs() + 13_000
    await onExchange(node, (requests, { isHeartbeat }, send) =>
      isHeartbeat && !isProbe(requests) && nowMs() < outageEndMs
        ? down(failuresMs.push(nowMs()))
        : send(),
    )
    const { work, signal } = await startHanging(fixture, { ttlMs: 18_000, concurrency: 2 })
    await pass(7_100)
    await work.begin(2, { id: 'y' })
    await pass(50)
    await work.cancel('y') // causes a probe
    await pass(12_000)
    expect(failuresMs.length).toEqual(between(3, 70))
    const fields = { task: 'the heartbeat of job "a"', kind: 'job', name: 'a' }
    expect(events('backgroundFailed')).toMatchObject([{ ...fields, errorCode: 'unavailable' }])
    expect(events('backgroundRecovered')).toMatchObject([fields])
    expect(signal.aborted).toBe(false)
  })

  test('is reported once if its row stays locked, and not for brief locks', async (fixture) => {
    const { node, pass, events } = fixture
    let renewals = 0
    let isLocked = () => ++renewals % 2 === 1
    await onExchange(node, async (requests, { isHeartbeat }, send) =>
      isHeartbeat && !isProbe(requests) && isLocked()
        ? respondToAll(requests, { outcome: 'locked' })
        : send(),
    )
    const { signal } = await startHanging(fixture, { ttlMs: 12_000 })
    await pass(40_000)
    expect(events('jobRowLocked')).toEqual([])
    renewals = 0
    isLocked = () => ++renewals <= 6
    await pass(15_000)
    expect(events('jobRowLocked')).toMatchObject([{ name: 'a', id: 'x' }])
    expect(signal.aborted).toBe(false)
  })

  const lost = (reason) => `lost the lease on "x" of job "a": ${reason}`
  const cancelled = '"x" of job "a" was cancelled'
  const refused = (status, entries) => ({ outcome: 'refused', status, entries })
  for (const [title, result, definition, message] of [
    ['is gone', { outcome: 'absent' }, {}, lost('it is no longer stored')],
    ['is gone with retainMs 0', { outcome: 'absent' }, { retainMs: 0 }, cancelled],
    ['is gone with retainedMax 0', { outcome: 'absent' }, { retainedMax: 0 }, cancelled],
    ['has another lease', refused('running', 0), {}, lost('another worker may have it')],
    ['is cancelled', refused('cancelled', 0), {}, cancelled],
    ['was cancelled and retried', refused('waiting', 1), {}, cancelled],
  ]) {
    test(`ends if its job ${title}`, async (fixture) => {
      const { node, pass, events } = fixture
      await onExchange(node, async (requests, { isHeartbeat }, send) =>
        isHeartbeat ? respondToAll(requests, result) : send(),
      )
      const { signal } = await startHanging(fixture, { ttlMs: 1_200 }, definition)
      await pass(500)
      expect(signal.reason.message).toBe(message)
      expect(events('jobLeaseLost')).toMatchObject(
        message === cancelled ? [] : [{ kind: 'job', name: 'a', id: 'x' }],
      )
    })
  }

  test('is not lost if a heartbeat overtakes the response to its result', async (fixture) => {
    const { node, pass, events } = fixture
    await onExchange(node, async (requests, _options, send) => {
      const results = await send()
      if (writesOf(requests).some(({ move }) => move?.to === 'end')) await pass(600)
      return results
    })
    const work = job(node, 'a')
    const results = []
    work.on('completed', ({ result }) => results.push(result))
    work.consume(() => 'done', { ttlMs: 1_200 })
    await work.begin(1)
    await pass(1_000)
    expect(results).toEqual(['done'])
    expect(events('jobLeaseLost')).toEqual([])
  })

  test('is probed again if a cancellation comes while a probe is in flight', async (fixture) => {
    const { node, pass } = fixture
    await onExchange(node, async (_requests, { isHeartbeat }, send) => {
      const results = await send()
      if (isHeartbeat) await pass(200)
      return results
    })
    const { work, contexts } = await startHanging(fixture, { concurrency: 2 })
    await work.begin(2, { id: 'y' })
    await pass(50)
    await work.cancel('x')
    await pass(50)
    await work.cancel('y')
    await pass(500)
    expect(contexts.map(({ signal }) => signal.aborted)).toEqual([true, true])
  })

  test('that has expired before the response to its take starts no handler', async (fixture) => {
    const { node, deploy, pass } = fixture
    let calls = 0
    const worker = await deploy((own) => job(own, 'a').consume(() => ++calls, { ttlMs: 300 }))
    let isFirst = true
    await onExchange(worker.node, async (_requests, _options, send) => {
      const results = await send()
      if (!isFirst || results[0].taken.length === 0) return results
      isFirst = false
      await pass(500)
      return results
    })
    await job(node, 'a').run(1, { id: 'x' })
    expect(await job(node, 'a').find('x')).toMatchObject({ result: 1, attempt: 1, attempts: [] })
  })
})
