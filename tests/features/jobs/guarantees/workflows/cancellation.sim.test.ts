/** `cancel` says whether the run is cancelled, also if the run moves on meanwhile. */
import { refuse } from 'holdfast'
import { workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { UnavailableError } from '../../../../../src/core/errors/errors.ts'
import { fail, onExchange } from '../helpers.ts'
import { test } from '../virtual-time.ts'
import { afterJournalRead } from './helpers.ts'

const stuck = { compensate: () => refuse('stuck') }
const pivot = { pivot: true, attemptsMax: 1 }

describe('cancel', () => {
  const define = (node, options = {}) =>
    workflow(node, 'w', options, async (_, flow) => {
      const next = await flow.waitForSignal('next')
      if (next === 'end') return
      if (next === 'pivot') await flow.step('charge', () => {}, pivot)
      else await flow.step('reserve', () => {}, stuck)
      if (next === 'fail') fail()
      await flow.waitForSignal('never')
    })

  test('reports the end of a run that has not started, once', async ({ node, events }) => {
    const runs = define(node, { concurrency: 0 })
    await runs.begin(null, { id: 'waiting' })
    await runs.begin(null, { id: 'delayed', delayMs: 60_000 })
    const results = []
    for (const id of ['waiting', 'waiting', 'none']) results.push(await runs.cancel(id))
    expect(results).toEqual([true, true, false])
    expect(await runs.cancelAll()).toBe(1)
    expect(events('workflowEnded')).toStrictEqual(
      ['waiting', 'delayed'].map((id) => ({ workflow: 'w', id, status: 'cancelled' })),
    )
  })

  for (const [next, result] of [
    ['end', false],
    ['pivot', false],
    ['fail', false],
    ['wait', true],
  ]) {
    test(`returns ${result} if the run goes on to ${next} before its write`, async (fixture) => {
      const { app } = await fixture.deploy(define)
      const runs = define(fixture.node, { concurrency: 0 })
      await runs.begin(null, { id: 'r' })
      await fixture.pass(500)
      await afterJournalRead(fixture.node, () =>
        app.signal('r', 'next', next).then(() => fixture.pass(500)),
      )
      expect(await runs.cancel('r')).toEqual(result)
      expect(await runs.cancel('r')).toEqual(result)
    })
  }

  test('returns true if the cancelled run expires before it is read again', async (fixture) => {
    const { app } = await fixture.deploy(define)
    const runs = define(fixture.node, { concurrency: 0 })
    for (const id of ['expires', 'unreadable']) await runs.begin(null, { id })
    await fixture.pass(500)
    const store = await fixture.node.port('jobs')
    const { journal } = store
    const onSecondRead = (read) =>
      afterJournalRead(fixture.node, () => {
        store.journal = (...parameters) => {
          store.journal = journal
          return read(parameters[1]).then(() => journal(...parameters))
        }
      })
    await onSecondRead((id) => runs.wait(id).then(() => app.discard(id)))
    expect(await runs.cancel('expires')).toBe(true)
    const cause = new UnavailableError('down')
    await onSecondRead(() => Promise.reject(cause))
    await expect(runs.cancel('unreadable')).rejects.toMatchObject({
      message: 'run "unreadable" of workflow "w" may have been cancelled; cancel it again: down',
      details: { id: 'unreadable' },
      cause,
    })
  })

  for (const [status, count] of [
    ['waiting', 0],
    [['waiting', 'running'], 1],
  ]) {
    test(`of all ${status} runs counts ${count} for one that starts meanwhile`, async (fixture) => {
      const runs = define(fixture.node, { concurrency: 0 })
      await runs.begin(null, { id: 'r' })
      let starting: Promise<unknown> | undefined
      await onExchange(fixture.node, async (_, __, send) => {
        starting ??= fixture.deploy(define).then(() => fixture.pass(500))
        return starting.then(send)
      })
      expect(await runs.cancelAll({ status })).toBe(count)
      await fixture.pass(500)
      expect((await runs.find('r')).status).toBe(count === 0 ? 'running' : 'cancelled')
    })
  }
})
