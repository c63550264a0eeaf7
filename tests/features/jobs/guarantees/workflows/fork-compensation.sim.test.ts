/** Of an original and its forks, the last run to give up a step compensates it. */
import { refuse } from 'holdfast'
import { workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { OutcomeUnknownError } from '../../../../../src/core/errors/errors.ts'
import { errorOf, fail, onExchange, range } from '../helpers.ts'
import { test } from '../virtual-time.ts'

/** `r` has charged, and waits to be told how to end. The test's own process runs no worker. */
async function prepare({ node, pass, deploy }, options = {}) {
  const [charges, refunds] = [[], []]
  const define = (concurrency) => (on) =>
    workflow(on, 'w', { concurrency, ...options }, async (_, flow) => {
      await flow.step('charge', ({ id }) => charges.push(id), {
        compensate: (result, { id }) =>
          void refunds.push(id === charges[result - 1] ? flow.id : id),
      })
      const how = await flow.waitForSignal('end')
      if (how === 'continue') return flow.continueAsNew(null)
      const ship = { fail: () => refuse('no'), park: fail }[how] ?? (() => {})
      await flow.step('ship', ship, { pivot: true, attemptsMax: 1 })
    })
  const runs = define(0)(node)
  const { app: other } = await deploy(define(4))
  await runs.begin(null, { id: 'r' })
  await pass(500)
  async function play(script) {
    for (const [command, id, to] of script.split(', ').map((line) => line.split(' '))) {
      if (command === 'fork') await other.fork(id, { before: 'end', id: to })
      else if (command in other) expect(await other[command](id, 'a reason'), command).toBe(true)
      else await other.signal(id, 'end', command)
      await pass(500)
    }
  }
  return { runs, refunds, play, fork: () => runs.fork('r', { before: 'end', id: 'f' }) }
}

describe('a copied step is compensated', () => {
  for (const [script, expected] of Object.entries({
    'park r, fork r f, complete f, discard f, rollBack r': [],
    'park r, fork r f, rollBack r, fail f': ['f'],
    'park r, fork r f, fail f, discard f, rollBack r': ['r'],
    'park r, fork r f, fail f, retry r': [],
    'park r, force r, fork r f, discard r, cancel f': ['f'],
    'park r, fork r f, force r, fail f': ['f'],
    'park r, force r, fork r f, complete f, discard f, fork r g, fail g': [],
    'complete r, fork r f, discard r, fail f': [],
    'fork r f, force f, discard f, cancel r': ['r'],
    'fork r f, force r, resume r, fail f, complete r': [],
    'force r, fork r f, resume r, cancel r, fail f': ['f'],
    'fork r f, fail f, resume f, cancel r': ['r'],
    'fork r f, continue r, cancel f': [],
    'fork r f, fork r g, cancel r, discard r, fail f, cancel g': ['g'],
    'fork r f, cancel r, discard r, fork f g, fail f, discard f, fail g': ['g'],
    'fork r f, fork f g, cancel f, discard f, cancel r, complete g': [],
    'fork r f, cancel r, fork r g, cancel f, cancel g': ['g'],
  })) {
    test(`by ${expected[0] ?? 'nobody'} after ${script}`, async (fixture) => {
      const { refunds, play } = await prepare(fixture)
      await play(script)
      expect(refunds).toEqual(expected)
    })
  }

  test('by the last run, and the others report an unknown outcome', async (fixture) => {
    const { runs, play } = await prepare(fixture)
    await play('fork r f, fail r, fail f')
    expect((await runs.find('r')).error.outcome).toBe('unknown')
    expect((await runs.find('f')).error.outcome).toBe('not-applied')
    expect(fixture.events('workflowCompensationsLeft')).toEqual([
      { workflow: 'w', id: 'r', count: 1, step: 'charge' },
    ])
    await expect(play('discard f, fork r g')).rejects.toThrow('fork before "charge"')
  })

  test('and its original can then not be resumed', async (fixture) => {
    const { runs, play } = await prepare(fixture)
    await play('force r, fork r f, fail f, discard f')
    expect(await errorOf(runs.resume('r'))).toMatchObject({
      code: 'cannot-resume',
      outcome: 'invalid',
    })
  })

  for (const nth of range(3)) {
    test(`or its original resumed, if the fork fails before write ${nth} of resume`, async (fixture) => {
      const { runs, refunds, play } = await prepare(fixture)
      await play('fork r f, force r')
      let writes = 0
      await onExchange(fixture.node, async (_, __, send) => {
        if (writes++ === nth) await play('fail f')
        return send()
      })
      expect([(await errorOf(runs.resume('r'))).code, refunds]).toEqual(['cannot-resume', ['f']])
    })
  }

  test('once if it was aborted, by the last run that completes', async ({ node, pass }) => {
    const undone = []
    const runs = workflow(node, 'w', {}, async (_, flow) => {
      const controller = new AbortController()
      const undo = (name) => ({ compensate: () => void undone.push(`${name} by ${flow.id}`) })
      await flow.step('kept', () => {}, undo('kept'))
      flow.step('lost', () => pass(100), { ...undo('lost'), signal: controller.signal })
      await flow.sleep('limit', 50).then(() => controller.abort())
      await flow.waitForSignal('end')
    })
    await runs.begin(null, { id: 'r' })
    await pass(500)
    await runs.fork('r', { before: 'end', id: 'f' })
    for (const id of 'rf') await runs.signal(id, 'end').then(() => runs.wait(id))
    expect(undone).toEqual(['lost by f'])
  })

  test('at the last deadline', async (fixture) => {
    const { refunds, play } = await prepare(fixture, { timeoutMs: 3_000, retainMs: 0 })
    await play('fork r f')
    await fixture.pass(4_000)
    expect(refunds).toEqual(['f'])
  })

  test('once if all are cancelled together, before the forks have started', async (fixture) => {
    const { runs, refunds } = await prepare(fixture)
    await runs.pause()
    await Promise.all(range(3).map(() => runs.fork('r', { before: 'end' })))
    expect(await runs.cancelAll()).toBe(4)
    await runs.resume()
    await fixture.pass(2_000)
    expect(refunds).toHaveLength(1)
  })

  // The writes of `fork`: the mark in the original, the copy, the ledger of the original, that of the fork, and the wake-up.
  for (const nth of range(5)) {
    test(`once if the original is cancelled before write ${nth} of the fork`, async (fixture) => {
      const { runs, refunds, play, fork } = await prepare(fixture)
      let writes = 0
      await onExchange(fixture.node, async (_, __, send) => {
        if (writes++ === nth) await play('cancel r')
        return send()
      })
      if (nth < 3) {
        expect((await errorOf(fork())).outcome).toBe('invalid')
        expect(await runs.find('f')).toBeUndefined()
      } else await fork().then(() => play('fail f'))
      expect(refunds).toEqual([nth < 3 ? 'r' : 'f'])
    })

    for (const laterMs of [0, 62_000]) {
      test(`once if the fork is interrupted after write ${nth}, and repeated after ${laterMs} ms`, async (fixture) => {
        const { refunds, play, fork } = await prepare(fixture)
        let writes = 0
        await onExchange(fixture.node, (_, __, send) =>
          writes++ === nth
            ? send().then(() => Promise.reject(new OutcomeUnknownError('lost')))
            : send(),
        )
        expect((await errorOf(fork())).outcome).toBe('unknown')
        await fixture.pass(laterMs)
        await fork()
        await play('cancel r, fail f')
        expect(refunds).toEqual(['f'])
      })
    }
  }
})
