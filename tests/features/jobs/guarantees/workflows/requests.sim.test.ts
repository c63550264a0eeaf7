/** `ask` gets its reply or says whether the request was read, at a bounded load on the store. */
import { getEventListeners } from 'node:events'
import { workflow } from 'holdfast/jobs'
import { describe, expect, vi } from 'vitest'
import {
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../../../src/core/errors/errors.ts'
import { errorOf, fail, onExchange, range } from '../helpers.ts'
import { between } from '../matchers.ts'
import { gapsOf, test } from '../virtual-time.ts'
import { begin } from './echo-workflow.ts'

describe('ask', () => {
  const unknown = (text) => ({
    outcome: 'unknown',
    details: { id: 'r', requestId: 'q' },
    message: `the request may have been handled; ask again with the id "q": ${text}`,
  })

  test('stores nothing if its signal has aborted', async (fixture) => {
    const { runs } = await begin(fixture)
    const before = await runs.export()
    const error = await errorOf(runs.ask('r', 'echo', 1, { signal: AbortSignal.abort() }))
    expect(error.code).toBe('cancelled')
    expect(error.outcome).toBe('not-applied')
    expect(await runs.export()).toEqual(before)
  })

  test('is unknown after a lost write, or an abort during the write', async (fixture) => {
    const { runs } = await begin(fixture)
    const cause = new OutcomeUnknownError('lost')
    const controller = new AbortController()
    const faults = [() => Promise.reject(cause), () => controller.abort()]
    await onExchange(fixture.node, async (_, __, send) => {
      await faults.shift()?.()
      return send()
    })
    const request = (signal) => runs.ask('r', 'echo', 1, { id: 'q', signal })
    expect(await errorOf(request())).toMatchObject({
      ...unknown('lost'),
      code: 'outcome-unknown',
      cause,
    })
    expect(await errorOf(request(controller.signal))).toMatchObject({
      ...unknown('the wait was aborted'),
      code: 'cancelled',
    })
    expect(await request()).toBe(1)
  })

  test('keeps waiting for the other callers after an abort, and then stops reading', async (fixture) => {
    const { runs, reads } = await begin(fixture)
    await runs.pause()
    const [first, second, third] = range(3).map(() => new AbortController())
    const request = (name, { signal }) => runs.ask('r', name, 1, { id: 'q', signal }).catch(() => 0)
    const requests = [request('echo', first), request('echo', second), request('unread', third)]
    await fixture.pass(300)
    first.abort()
    await runs.resume()
    expect(await Promise.all(requests.slice(0, 2))).toEqual([0, 1])
    expect(getEventListeners(second.signal, 'abort')).toEqual([])
    await fixture.pass(300)
    third.abort()
    reads.length = 0
    const get = vi.spyOn(await fixture.node.port('jobs'), 'get')
    await fixture.pass(6_000)
    expect(reads).toEqual([])
    expect(get.mock.calls).toEqual([])
  })

  test('reads from its request on, and not after the reply', async (fixture) => {
    const { runs, reads, store } = await begin(fixture)
    const [{ entries }] = await store.get('w', ['r'])
    expect(await runs.ask('r', 'echo', 1)).toBe(1)
    expect(Math.min(...reads.splice(0))).toBe(entries)
    await fixture.pass(100)
    const get = vi.spyOn(store, 'get')
    await fixture.pass(6_000)
    expect(reads).toEqual([])
    expect(get.mock.calls).toEqual([])
  })

  test('reads the whole journal again at growing intervals', async (fixture) => {
    const { runs, reads } = await begin(fixture)
    runs.ask('r', 'unread').catch(() => {})
    const seconds = []
    for (const second of range(50)) {
      await fixture.pass(1_000)
      runs.ask('r', 'unread').catch(() => {})
      await fixture.pass(10)
      if (reads.splice(0).includes(0)) seconds.push(second + 1)
    }
    expect(seconds.length).toEqual(between(3, 8))
    // A reply is kept for 15 seconds after continueAsNew.
    expect(seconds[0]).toBeLessThan(15)
    expect(gapsOf(seconds).at(-1)).toBeGreaterThan(1.5 * seconds[0])
  })

  test('repeats a read that fails, unless it is invalid', async (fixture) => {
    const { runs, faults } = await begin(fixture)
    faults.push(new UnavailableError('down'), new UnavailableError('down'))
    expect(await runs.ask('r', 'echo', 1)).toBe(1)
    faults.push(new InvalidArgumentError('bad'))
    expect(await errorOf(runs.ask('r', 'echo', 1, { id: 'q' }))).toMatchObject(unknown('bad'))
  })

  for (const undo of [null, 'hangs', 'refuses']) {
    test(`tells an unread request of a cancel, with the compensation ${undo}`, async (fixture) => {
      const { runs, worker, faults } = await begin(fixture, undo)
      const errors = {}
      for (const name of ['drop', 'unread']) {
        runs.ask('r', name, 1, { id: 'q' }).catch((error) => {
          errors[name] = error
        })
      }
      await fixture.pass(1_000)
      await worker.pause()
      await worker.cancel('r')
      await fixture.pass(1_000)
      faults.push(new UnavailableError('down'))
      await worker.resume()
      await fixture.pass(2_000)
      const details = { id: 'r', requestId: 'q' }
      expect(errors.unread).toMatchObject({
        code: 'not-running',
        outcome: 'not-applied',
        message: 'run "r" of workflow "w" has stopped without reading the request',
        details,
      })
      if (undo !== null) return expect(errors.drop).toBeUndefined()
      expect(errors.drop).toMatchObject({
        code: 'no-reply',
        message: 'run "r" of workflow "w" has left no reply',
        details,
      })
    })
  }

  test('waits for a parked run that has not stopped', async ({ node, pass }) => {
    let isFixed = false
    const runs = workflow(node, 'w', {}, async (_, flow) => {
      await flow.step('a', () => isFixed || fail(), { pivot: true, attemptsMax: 1 })
      ;(await flow.waitForRequest('b')).reply(1)
    })
    await runs.begin(null, { id: 'r' })
    await pass(300)
    const request = runs.ask('r', 'b')
    await pass(1_000)
    isFixed = true
    await runs.retry('r')
    expect(await request).toBe(1)
  })

  test('is unknown if the ended run is replaced during the last read', async (fixture) => {
    const { runs, worker, store } = await begin(fixture)
    const request = errorOf(runs.ask('r', 'unread', 1, { id: 'q' }))
    await fixture.pass(500)
    const { journal } = store
    store.journal = async (...parameters) => {
      if (parameters[2] === 0) await worker.signalOrBegin('r', 'other', 1, null)
      return journal(...parameters)
    }
    await worker.signal('r', 'end')
    expect(await request).toMatchObject(unknown('the run was replaced'))
  })
})
