/** The copy of a fork is written in bounded requests, and can be repeated after a failure. */

import { workflow } from 'holdfast/jobs'
import { describe, expect, vi } from 'vitest'
import { OutcomeUnknownError, UnavailableError } from '../../../../../src/core/errors/errors.ts'
import { errorOf, onExchange, range } from '../helpers.ts'
import { between } from '../matchers.ts'
import { test } from '../virtual-time.ts'

describe('the copy of a fork', () => {
  /** `r` has ended with these unread signals. `hooks[n]` runs before the fork's write `n`. */
  async function prepare({ node, deploy }, payloads = []) {
    const define = (concurrency) => (on) =>
      workflow(on, 'w', { concurrency }, (_, flow) => flow.step('cut', () => {}))
    const runs = define(0)(node)
    await runs.begin(null, { id: 'r' })
    await Promise.all(payloads.map((payload) => runs.signal('r', 'unread', payload)))
    const { app: other } = await deploy(define(1))
    await other.wait('r')
    const [writes, hooks] = [[], []]
    await onExchange(node, async (requests, _, send) => {
      await hooks[writes.push(...requests[0].exchange.writes) - 1]?.()
      return send()
    })
    const fork = () => runs.fork('r', { before: 'cut', id: 'f' })
    return { runs, other, writes, hooks, fork }
  }
  const interrupted = (reason) => ({
    outcome: 'unknown',
    details: { id: 'f' },
    message: `the fork "f" may be missing or incomplete; fork again with this id: ${reason}`,
  })
  const down = () => Promise.reject(new UnavailableError('down'))

  test('is written in chunks, which together hold every entry', async (fixture) => {
    const { fork, writes, other } = await prepare(fixture, range(1_100))
    await fork()
    const sizes = writes.flatMap(({ entries }) => entries?.length ?? [])
    expect(Math.max(...sizes)).toEqual(between(50, 1_000))
    expect((await other.find('f')).signals.map(({ payload }) => payload)).toEqual(range(1_100))
  })

  test('is split into requests of under 2 MB, and may take over a minute if it is large', async (fixture) => {
    const payloads = [1_010_000, 500_000, 400_000, 200_000].map((length) => 'x'.repeat(length))
    const { fork, writes, hooks, other } = await prepare(fixture, payloads)
    hooks.push(() => fixture.pass(60_500))
    await fork()
    expect(Math.max(...writes.map((write) => JSON.stringify(write).length))).toBeLessThan(2_000_000)
    expect((await other.wait('f')).status).toBe('completed')
    expect((await other.find('f')).signals).toHaveLength(payloads.length)
  })

  test('has not begun if a read or the add fails', async (fixture) => {
    const { fork } = await prepare(fixture)
    const store = await fixture.node.port('jobs')
    const cause = new OutcomeUnknownError('lost')
    for (const method of ['get', 'journal']) {
      vi.spyOn(store, method).mockRejectedValueOnce(cause)
      expect(await errorOf(fork())).toMatchObject({
        outcome: 'not-applied',
        message: 'run "r" could not be read, so it was not forked: lost',
        cause,
      })
    }
    store.batch.add = down
    expect(await errorOf(fork())).toMatchObject({ outcome: 'not-applied', message: 'down' })
  })

  test('is queued by a repeat, however often that fails', async (fixture) => {
    const { fork, hooks, writes, other } = await prepare(fixture)
    hooks.push(undefined, down, down)
    for (const _ of range(2))
      expect(await errorOf(fork())).toMatchObject({
        ...interrupted('down'),
        cause: { message: 'down' },
      })
    await fork()
    await fixture.pass(500)
    expect((await other.find('f')).status).toBe('completed')
    writes.length = 0
    await fork()
    expect(writes).toEqual([])
  })

  test('is queued if another caller has completed it and then crashed', async (fixture) => {
    const { fork, hooks, writes, other } = await prepare(fixture)
    const store = await fixture.node.port('jobs')
    hooks.push(() => store.exchange('w', { writes: [writes[0]] }))
    await fork()
    await fixture.pass(500)
    expect((await other.find('f')).status).toBe('completed')
  })

  for (const [title, disturb, expected] of [
    [
      'is discarded',
      ({ other }) => other.cancel('f').then(() => other.discard('f')),
      interrupted('it is no longer stored'),
    ],
    [
      'is incomplete for a minute',
      ({ other }) => other.wait('f'),
      interrupted('the copy took too long'),
    ],
    ...['signal', 'cancel'].map((method) => [
      `gets a ${method}`,
      ({ other }) => other[method]('f', 'early'),
      {
        code: 'fork-incomplete',
        details: { id: 'f' },
        message:
          'the fork "f" has an incomplete history, and has run nothing; it was signalled, cancelled or taken by a worker during the copy, so fork with another id',
      },
    ]),
  ]) {
    test(`fails if the new run ${title}`, async (fixture) => {
      const prepared = await prepare(fixture, [1, 2])
      prepared.hooks.push(() => disturb(prepared))
      expect(await errorOf(prepared.fork())).toMatchObject(expected)
    })
  }
})
