/** `wait` and `run` when jobs vanish, calls fail or the caller gives up. */
import { job } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { all, errorOf, range, spy } from '../helpers.ts'
import { between } from '../matchers.ts'
import { gapsOf, test } from '../virtual-time.ts'

const define = (own) => job(own, 'j')
const debounce = { key: 'k', delayMs: 5_000 }

describe('wait and run', () => {
  test('touch no store with an aborted signal', async ({ node }) => {
    const mail = define(node)
    const reads = spy(await node.port('jobs'), 'get')
    const signal = AbortSignal.abort()
    for (const call of [() => mail.wait('a', { signal }), () => mail.run(0, { signal })])
      expect(await errorOf(call())).toMatchObject({ code: 'cancelled', outcome: 'not-applied' })
    expect(reads).toEqual([])
    expect(await all(mail.list())).toEqual([])
    await expect(mail.wait('a', true)).rejects.toThrow(/^options is true/)
    expect((await errorOf(mail.wait('a'))).details).toEqual({ id: 'a' })
  })

  test('are unknown if the job vanishes, but find one that has only expired', async ({
    node,
    deploy,
    pass,
  }) => {
    const mail = job(node, 'j', { retainMs: 0 })
    const other = await deploy((own) => job(own, 'j', { retainMs: 0 }))
    await mail.beginAll([...'ab'].map((id) => ({ id, input: 0 })))
    const [expired, vanished] = [mail.wait('a'), errorOf(mail.wait('b'))]
    await pass(100)
    await other.app.cancel('a')
    expect(await expired).toEqual({ status: 'cancelled' })
    spy(await node.port('jobs'), 'get', async () => [])
    expect(await vanished).toMatchObject({
      outcome: 'unknown',
      message:
        '"b" of job "j" was discarded or replaced, or has expired, before its end could be read',
      details: { id: 'b' },
    })
  })

  test('share one poll, which ends with the last waiter', async ({ node, pass, nowMs }) => {
    const mail = define(node)
    await mail.beginAll([...'ab'].map((id) => ({ id, input: 0 })))
    const aborts = range(3).map(() => new AbortController())
    const waits = [...'aab'].map((id, at) => errorOf(mail.wait(id, { signal: aborts[at].signal })))
    await pass(200)
    const times = []
    const reads = spy(await node.port('jobs'), 'get', (send) => times.push(nowMs()) && send())
    for (const abort of aborts) {
      await pass(2_000)
      abort.abort()
    }
    await Promise.all(waits)
    expect([...new Set(reads.splice(0).map(([, ids]) => ids.join('')))]).toEqual(['ab', 'b'])
    for (const gapMs of gapsOf(times)) expect(gapMs).toEqual(between(100, 1_100))
    await pass(5_000)
    expect(reads).toEqual([])
  })

  test('pause after a slow read, although they are notified', async ({ node, pass, nowMs }) => {
    const mail = define(node)
    const store = await node.port('jobs')
    const watches = spy(store, 'watch')
    await mail.begin(0, { id: 'a' })
    const waits = [mail.wait('a'), mail.wait('a')]
    await pass(100)
    const [[, , notify], ...others] = watches.filter(([, topic]) => topic === 'changed')
    const times = []
    spy(store, 'get', (send) => {
      notify()
      return pass([200, 800][times.push(nowMs()) - 1] ?? 0).then(send)
    })
    await pass(4_000)
    await Promise.all([...waits, mail.cancel('a')])
    expect(others).toEqual([])
    expect(gapsOf(times).slice(0, 2)).toEqual([between(300, 1_000), between(1_000, 2_000)])
  })

  test('do not read a job that a local worker holds', async ({ node, pass }) => {
    const mail = define(node)
    mail.consume((ms) => pass(ms))
    await mail.run(0)
    await pass(1_000)
    const reads = spy(await node.port('jobs'), 'get')
    for (const ms of [0, 0, 2_000]) await mail.run(ms)
    expect(reads).toEqual([])
  })

  test('get the result of a debounced job whose input was replaced', async ({ node, pass }) => {
    const mail = job(node, 'j', { retainedMax: 0 })
    mail.consume((input) => input)
    const first = mail.run('old', { debounce })
    await pass(100)
    const ends = await Promise.all([first, mail.run('new', { debounce })])
    expect(ends).toEqual(Array(2).fill({ status: 'completed', result: 'new' }))
  })
})
