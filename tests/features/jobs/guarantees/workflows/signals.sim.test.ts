/** A signal is stored once, or its sender learns why not. */

import { workflow } from 'holdfast/jobs'
import { describe, expect, vi } from 'vitest'
import { z } from 'zod'
import {
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../../../src/core/errors/errors.ts'
import { errorOf, onExchange } from '../helpers.ts'
import { between, expectBackoff } from '../matchers.ts'
import { gapsOf, test } from '../virtual-time.ts'
import { begin, define } from './echo-workflow.ts'
import { ignoreSuccessors } from './older-store.ts'

const notRunning = (id, status, text) => ({
  code: 'not-running',
  outcome: 'not-applied',
  details: { id, status },
  message: `run "${id}" of workflow "w" ${text} was not stored`,
})

describe('a message', () => {
  test('says why the run has refused it', async (fixture) => {
    const { runs } = await begin(fixture, 'hangs')
    await runs.cancel('r')
    await fixture.pass(300)
    const refused = [
      runs.signal('none', 'a'),
      runs.ask('none', 'a'),
      runs.signal('r', 'a'),
      runs.ask('r', 'a'),
      runs.signalOrBegin('r', 'a', 1, null),
    ]
    const fromMs = fixture.nowMs()
    expect(await Promise.all(refused.map(errorOf))).toMatchObject([
      notRunning('none', 'unknown', 'does not exist, so the signal'),
      notRunning('none', 'unknown', 'does not exist, so the request'),
      notRunning('r', 'compensating', 'is compensating, so the signal'),
      notRunning('r', 'compensating', 'is compensating, so the request'),
      notRunning('r', 'compensating', 'is compensating, so the signal'),
    ])
    expect(fixture.nowMs() - fromMs).toBeLessThan(25)
  })

  test('is deduplicated by name and id, also with a NUL, and counted once', async (fixture) => {
    const { runs, store } = await begin(fixture)
    const count = vi.spyOn(fixture.node.observer, 'count')
    const sent = [
      ['a:b', 'c'],
      ['a', 'b:c'],
      ['a\0', '1'],
      ['a\0', '2'],
    ]
    for (const [name, id] of [...sent, ...sent]) await runs.signal('r', name, id, { id })
    expect((await runs.find('r')).signals.map(({ name, payload }) => [name, payload])).toEqual(sent)
    expect(count.mock.calls.filter(([name]) => name === 'workflowSignalsSent')).toEqual(
      sent.map(() => ['workflowSignalsSent', { name: 'w' }]),
    )
    const hashed = expect.stringMatching(/^signal:#[^\0]+$/)
    expect((await store.journal('w', 'r', 0, 100)).flatMap(({ key }) => key ?? [])).toEqual([
      'signal:3:a:b:c',
      'signal:1:a:b:c',
      hashed,
      hashed,
    ])
  })

  test('with a NUL is not repeated if release 0.3 has stored its key', async (fixture) => {
    const { runs, store } = await begin(fixture)
    const { journal } = store
    store.journal = async (...parameters) => [
      ...(await journal(...parameters)),
      { key: 'signal:2:a\0:old', value: '' },
    ]
    for (const id of ['old', 'new']) await runs.signal('r', 'a\0', id, { id })
    store.journal = journal
    expect((await runs.find('r')).signals).toMatchObject([{ payload: 'new' }])
  })

  test('gets the output of an asynchronous schema', async ({ node }) => {
    const signals = { go: z.number().transform(async (value) => value + 1) }
    const runs = workflow(node, 'w', { signals }, (_, flow) => flow.waitForSignal('go'))
    await runs.signalOrBegin('r', 'go', 1, null)
    expect((await runs.wait('r')).result).toBe(2)
  })

  test('reads the run only from time to time, and is not sent if that fails', async (fixture) => {
    const { runs, store } = await begin(fixture)
    const get = vi.spyOn(store, 'get')
    const cause = new OutcomeUnknownError('lost')
    const invalid = new InvalidArgumentError('bad')
    get.mockRejectedValueOnce(cause).mockRejectedValueOnce(invalid)
    expect(await errorOf(runs.signal('r', 'a'))).toMatchObject({
      outcome: 'not-applied',
      message: 'run "r" could not be read, so nothing was sent: lost',
      cause,
    })
    expect(await errorOf(runs.ask('r', 'a'))).toBe(invalid)
    const counts = []
    for (const ms of [0, 5_000, 300_000]) {
      await fixture.pass(ms)
      get.mockClear()
      await Promise.all([runs.signal('r', 'a'), runs.signal('r', 'a')])
      counts.push(get.mock.calls.length)
    }
    expect(counts).toEqual([1, 0, 1])
  })
})

describe('signalOrBegin', () => {
  test('gives concurrent callers with different inputs one run', async ({ node }) => {
    const runs = define(0)(node)
    const results = await Promise.all([1, 2].map((n) => runs.signalOrBegin('r', 'a', n, n)))
    expect(results.map(({ isNew }) => isNew)).toEqual([true, false])
    expect(await runs.find('r')).toMatchObject({
      input: 1,
      signals: [{ payload: 1 }, { payload: 2 }],
    })
  })

  test('tries several times, with growing delays, while a run completes', async (fixture) => {
    const { runs } = await begin(fixture)
    const timesMs = []
    await onExchange(fixture.node, async () => {
      timesMs.push(fixture.nowMs())
      return [{ written: [{ outcome: 'refused', state: 'running', status: 'compensating' }] }]
    })
    expect(await errorOf(runs.signalOrBegin('r', 'a', 1, null))).toMatchObject({
      details: { status: 'compensating' },
    })
    expect(timesMs.length).toEqual(between(4, 30))
    expectBackoff(gapsOf(timesMs), { firstMaxMs: 100, longestMs: [50, 2_000] })
  })

  for (const [cause, message] of [
    [
      new UnavailableError('down'),
      'the ended run "r" of workflow "w" was deleted, but the signal was not stored; send it again: down',
    ],
    [
      new OutcomeUnknownError('lost'),
      '"r" may have been stored; begin it again with this id: lost',
    ],
  ]) {
    test(`names the remedy if its add is ${cause.outcome} after a delete`, async ({ node }) => {
      const runs = define(0)(node)
      await runs.begin(null, { id: 'r' })
      await runs.cancel('r')
      await ignoreSuccessors(node)
      ;(await node.port('jobs')).batch.add = () => Promise.reject(cause)
      expect(await errorOf(runs.signalOrBegin('r', 'a', 1, null))).toMatchObject({ message, cause })
    })
  }
})
