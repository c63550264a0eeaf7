/** What an operator's commands for a parked run return, store and report. */
import { refuse } from 'holdfast'
import { workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { UnavailableError } from '../../../../../src/core/errors/errors.ts'
import { fail, nothing } from '../helpers.ts'
import { hang, test } from '../virtual-time.ts'
import { afterJournalRead } from './helpers.ts'

const anyMs = expect.any(Number)
const stuck = { compensate: () => refuse('stuck') }
const pivot = { pivot: true, attemptsMax: 1 }

describe('a parked run', () => {
  const bodies = {
    pivot: async (flow) => {
      await flow.step('reserve', () => {}, { compensate: () => flow.id === 'hangs' && hang() })
      await flow.step('charge', fail, pivot)
      await flow.waitForSignal('go')
    },
    pastPivot: async (flow) => {
      await flow.step('charge', () => {}, pivot)
      await flow.step('ship', () => refuse('no'))
    },
    skippedPivot: async (flow) => {
      await flow.step('charge', fail, pivot)
      await flow.step('ship', () => refuse('no'))
    },
    twoPivots: (flow) => Promise.all(['a', 'b'].map((name) => flow.step(name, fail, pivot))),
    compensation: async (flow) => {
      await flow.step('reserve', () => {}, stuck)
      throw new Error('broken')
    },
    bug: () => null.property,
  }
  async function park({ node, pass }, name, id = 'r', options = {}) {
    const runs = workflow(node, 'w', options, (_, flow) => bodies[name](flow))
    await runs.begin(null, { id })
    await pass(500)
    expect((await runs.find(id)).status).toBe('parked')
    return runs
  }

  for (const [name, command, step, status] of [
    ['pivot', 'retry', undefined, 'running'],
    ['pivot', 'skip', undefined, 'running'],
    ['pivot', 'skip', 'charge', 'running'],
    ['pivot', 'rollBack', 'checked', 'compensating'],
    ['pivot', 'force', 'checked', 'failed'],
    ['compensation', 'retry', undefined, 'compensating'],
    ['compensation', 'skip', 'reserve', 'compensating'],
    ['bug', 'retry', undefined, 'running'],
  ]) {
    test(`at a ${name} is ${status} after ${command}(${step ?? ''})`, async (fixture) => {
      const runs = await park(fixture, name)
      await runs.pause()
      expect(await runs[command]('r', step)).toBe(true)
      expect(await runs[command]('r', step)).toBe(false)
      const run = await runs.find('r')
      expect(run.status).toEqual(status)
      expect('parked' in run).toBe(false)
      expect(fixture.events('workflowOperated')).toEqual([{ workflow: 'w', id: 'r', command }])
    })
  }

  for (const [name, command, argument] of [
    ['pivot', 'skip', 'reserve'],
    ['pivot', 'cancel'],
    ['pivot', 'discard'],
    ['bug', 'skip'],
    ['bug', 'rollBack', 'checked'],
    ['pastPivot', 'rollBack', 'checked'],
    ['twoPivots', 'rollBack', 'checked'],
    ['compensation', 'rollBack', 'checked'],
    ['compensation', 'cancel'],
  ]) {
    test(`at ${name} refuses ${command}, and stores nothing`, async (fixture) => {
      const runs = await park(fixture, name)
      const before = await runs.export()
      expect(await runs[command]('r', argument)).toBe(false)
      expect(await runs.export()).toEqual(before)
      expect(fixture.events('workflowOperated')).toEqual([])
    })
  }

  test('refuses rollBack after its pivot was skipped', async (fixture) => {
    const runs = await park(fixture, 'skippedPivot')
    await runs.skip('r')
    await fixture.pass(500)
    expect((await runs.find('r')).parked.step).toBe('ship')
    expect(await runs.rollBack('r', 'checked')).toBe(false)
  })

  for (const [name, command, code, cause] of [
    ['pivot', 'rollBack', 'rolled-back', 'down'],
    ['pivot', 'force', 'forced', 'down'],
    ['compensation', 'force', 'forced', 'stuck'],
  ]) {
    test(`at a ${name} fails with the reason and cause after ${command}`, async (fixture) => {
      const runs = await park(fixture, name, 'r', { retainMs: 0, retainFailedMs: 5_000 })
      await runs[command]('r', 'checked')
      await fixture.pass(1_000)
      const run = await runs.find('r')
      expect(run.error).toMatchObject({ name: 'Error', code, message: 'checked' })
      expect(run.error.cause.message).toEqual(cause)
      expect('failure' in run).toBe(false)
      if (command === 'rollBack') return
      expect(run.error.outcome).toBe('unknown')
      expect(fixture.events('workflowEnded')).toStrictEqual([
        { workflow: 'w', id: 'r', status: 'failed', error: 'checked' },
      ])
      await fixture.pass(4_100)
      expect(await runs.find('r')).toBeUndefined()
    })
  }

  test('shows its step, its error and the failure that it compensates', async (fixture) => {
    const run = await (await park(fixture, 'compensation')).find('r')
    expect(run.parked).toStrictEqual({
      cause: 'compensation',
      step: 'reserve',
      reason: expect.stringContaining('stuck'),
      error: expect.objectContaining({ message: 'stuck' }),
      sinceMs: anyMs,
    })
    expect(run.failure.message).toBe('broken')
  })

  for (const command of ['retry', 'skip', 'rollBack', 'force']) {
    test(`takes ${command} after a signal that overtakes it`, async (fixture) => {
      const runs = await park(fixture, 'pivot')
      await runs.pause()
      const { app } = await fixture.deploy((own) =>
        workflow(own, runs.name, { concurrency: 0 }, nothing),
      )
      await afterJournalRead(fixture.node, () => app.signal('r', 'other'))
      expect(await runs[command]('r', 'charge')).toBe(true)
      const run = await runs.find('r')
      expect(run.status).not.toBe('parked')
      expect(run.signals).toMatchObject([{ name: 'other' }])
      expect(fixture.events('workflowOperated')).toMatchObject([{ command }])
    })
  }

  test('tells its parent at once that it was forced', async ({ node, pass }) => {
    const child = workflow(node, 'child', {}, () => null.property)
    const parent = workflow(node, 'parent', {}, (_, flow) => flow.run('child', child, null))
    await parent.begin(null, { id: 'r' })
    await pass(500)
    await child.force((await parent.find('r')).steps[0].child.id, 'checked')
    await pass(500)
    expect((await parent.find('r')).error.code).toBe('forced')
  })

  test('counts as forced if it cannot be read afterwards', async (fixture) => {
    const runs = await park(fixture, 'bug')
    await afterJournalRead(fixture.node, async () => {
      ;(await fixture.node.port('jobs')).get = () => Promise.reject(new UnavailableError('down'))
    })
    expect(await runs.force('r', 'checked')).toBe(true)
  })
})

describe('a skip after a deploy', () => {
  const steps = async (flow, ...names) => {
    for (const name of names) await flow.step(name, () => name)
  }
  const repeat = (count) => async (flow) => {
    await steps(flow, 'first')
    await steps(flow, ...Array(count).fill('new'), 'a')
  }
  for (const [title, changed, postponed] of [
    ['999 new calls precede the step', repeat(999), true],
    [
      'a stored result leads to the step',
      async (flow) => (await flow.step('first', nothing)) === 'first' && steps(flow, 'new', 'a'),
      true,
    ],
    [
      'the step follows one of two new branches',
      (flow) =>
        steps(flow, 'first').then(() => Promise.all([steps(flow, 'x'), steps(flow, 'y', 'a')])),
      true,
    ],
    ['the step was replaced', (flow) => steps(flow, 'first', 'new'), false],
    [
      'a loop waits for the result of a new step',
      async (flow) => {
        await steps(flow, 'first')
        while (!(await flow.step('poll', () => true)));
      },
      false,
    ],
  ]) {
    test(`is ${postponed ? 'refused' : 'accepted'} if ${title}`, async ({ node, deploy, pass }) => {
      const define = (code) => (on) =>
        workflow(on, 'w', {}, async (_, flow) => {
          await code(flow)
          await flow.waitForSignal('go')
        })
      const old = await deploy(define((flow) => steps(flow, 'first', 'a')))
      await old.app.begin(null, { id: 'r' })
      await pass(300)
      await old.node.stop()
      const runs = define(changed)(node)
      await runs.signal('r', 'go')
      await pass(500)
      const { parked } = await runs.find('r')
      expect(await runs.skip('r')).toBe(true)
      await pass(3_000)
      const run = await runs.find('r')
      if (!postponed) return expect(run.status).toBe('completed')
      expect(run.parked).toStrictEqual({
        cause: 'code',
        step: 'a',
        expected: 'step "a"',
        got: parked.got,
        sinceMs: expect.any(Number),
        reason: `${parked.reason}. skip() was refused, because the function makes step "a" later. If that is a new call, give it another name`,
      })
    })
  }
})
