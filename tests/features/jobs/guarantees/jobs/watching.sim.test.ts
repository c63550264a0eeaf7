/** `watch` and `watchAll` yield each change once, outlast an outage, and end at their signal. */

import { job } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { InvalidArgumentError } from '../../../../../src/core/errors/errors.ts'
import { all, down, errorOf, idsOf, spy } from '../helpers.ts'
import { between } from '../matchers.ts'
import { hang, test } from '../virtual-time.ts'
import { cancelNew } from './helpers.ts'

const define = (own) => job(own, 'j')

test('watch yields each state once, and just ends at its signal', async ({ node, pass }) => {
  const mail = define(node)
  await mail.begin(0, { id: 'a' })
  const abort = new AbortController()
  const updates = all(mail.watch('a', { signal: abort.signal }))
  await pass(1_200)
  mail.consume(async (_, { progress }) => {
    for (const value of [1, 1, 2]) await pass(1_200).then(() => progress(value))
    await hang()
  })
  await pass(6_000)
  abort.abort()
  const running = { status: 'running', attempt: 1 }
  expect(await updates).toStrictEqual([
    { status: 'waiting', attempt: 0 },
    running,
    { ...running, progress: 1 },
    { ...running, progress: 2 },
  ])
})

describe('watchAll', () => {
  test('names its task in an outage, retries, and throws an invalid error', async ({
    node,
    pass,
    events,
  }) => {
    const denied = new InvalidArgumentError('denied')
    const reads = spy((await node.port('jobs')).admin, 'leases', (send) =>
      reads.length <= 2 ? down() : reads.length === 3 ? send() : Promise.reject(denied),
    )
    const ending = errorOf(all(define(node).watchAll()))
    await pass(100)
    expect(reads).toHaveLength(1)
    expect(await ending).toBe(denied)
    const task = 'watching job "j"'
    expect(events('backgroundFailed')).toMatchObject([{ task }])
    expect(events('backgroundRecovered')).toMatchObject([
      { task, failures: 2, afterMs: between(500, 20_000) },
    ])
  })

  test('throws at once when the node stops, unless it has the signal of the node', async ({
    deploy,
    pass,
    nowMs,
  }) => {
    const { node, app } = await deploy(define)
    const ends = [undefined, node.signal].map((signal) =>
      errorOf(all(app.watchAll({ signal, after: null }))),
    )
    await pass(100)
    const fromMs = nowMs()
    await node.stop()
    expect(await Promise.all(ends)).toMatchObject([{ outcome: 'not-applied' }, 'resolved'])
    expect(nowMs() - fromMs).toBeLessThan(200)
  })

  test('yields nothing after its signal, and releases what it holds', async ({ node, pass }) => {
    const mail = define(node)
    for (const id of 'ab') await cancelNew(mail, id)
    const renewals = spy((await node.port('jobs')).admin, 'keepExpired')
    const [abort, ids] = [new AbortController(), []]
    for await (const { id } of mail.watchAll({ after: '0-0-0', signal: abort.signal })) {
      ids.push(id)
      abort.abort()
    }
    expect(ids).toEqual(['a'])
    expect(renewals.splice(0)).not.toEqual([])
    await pass(70_000)
    expect(renewals).toEqual([])
    for (const after of ['x0-0-0', '0-0-0x', ['0-0-0']])
      expect(() => mail.watchAll({ after })).toThrow('expected a cursor of watchAll()')
  })

  test('rescans for ten seconds after an end, and then moves its cursor past it', async ({
    node,
    pass,
    nowMs,
  }) => {
    const mail = define(node)
    const [abort, rescans] = [new AbortController(), []]
    const changes = all(mail.watchAll({ signal: abort.signal }))
    const store = await node.port('jobs')
    await pass(100)
    spy(store, 'list', (send, _, { status, toMs }) => {
      if (status === 'cancelled' && toMs <= nowMs()) rescans.push(nowMs() - toMs)
      return send()
    })
    await cancelNew(mail, 'a')
    await pass(16_000)
    expect(rescans.length).toBeLessThanOrEqual(5)
    expect(rescans[0]).toBeLessThan(1_000)
    expect(rescans.at(-1)).toBeGreaterThanOrEqual(10_000)
    await cancelNew(mail, 'b')
    await pass(16_000)
    await cancelNew(mail, 'c')
    await pass(100)
    abort.abort()
    const [a, b, c] = await changes
    expect(c.cursor).toMatch(new RegExp(`^${b.endedAtMs}-${c.endedAtMs}-`))
    async function idsAfter(after) {
      const stop = new AbortController()
      void pass(100).then(() => stop.abort())
      return (await idsOf(mail.watchAll({ after, signal: stop.signal }))).join('')
    }
    expect(await idsAfter(a.cursor)).toBe('bc')
    expect(await idsAfter(b.cursor)).toBe('c')
    expect(await idsAfter(c.cursor)).toBe('')
    // A cursor whose jobs are gone repeats rather than skips.
    await mail.discard('a')
    expect(await idsAfter(b.cursor)).toBe('bc')
  })

  test('yields progress only when it changes and can be read', async ({ node, pass }) => {
    const mail = define(node)
    const values = ['1', '1', undefined, '{', '2']
    const abort = new AbortController()
    spy((await node.port('jobs')).admin, 'leases', async () => [
      { id: 'a', attempt: 1, progress: values.shift() },
    ])
    const changes = all(mail.watchAll({ signal: abort.signal }))
    await pass(15_000)
    abort.abort()
    expect(await changes).toEqual(
      [1, 2].map((progress) => ({
        id: 'a',
        status: 'running',
        attempt: 1,
        progress,
        cursor: '0-0-0',
      })),
    )
  })
})
