/** Requests with replies, `waitForAny`, and the order of signals. */
import { refuse } from 'holdfast'
import { workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { z } from 'zod'
import { range } from '../helpers.ts'
import { hang, test } from '../virtual-time.ts'

const errorOf = (promise) =>
  promise.then(
    () => undefined,
    (error) => error,
  )

describe('ask', () => {
  const counter = (node, options = {}) =>
    workflow(
      node,
      'counter',
      { requests: { add: z.number() }, ttlMs: 500, ...options },
      async (total, flow) => {
        for (let count = 0; count < 3; count++) {
          const { payload, reply } = await flow.waitForRequest('add')
          total += Math.max(0, payload)
          reply(payload < 0 ? refuse('negative', { payload }) : total)
          if (payload === 0) return total
        }
        return flow.continueAsNew(total)
      },
    )

  test('gives each caller its reply, across continuations', async ({ node, deploy }) => {
    await deploy(counter)
    const runs = counter(node, { concurrency: 0 })
    await runs.begin(0, { id: 'r' })
    const replies = await Promise.all(range(250).map(() => runs.ask('r', 'add', 1)))
    expect(replies).toEqual(range(250).map((at) => at + 1))
  })

  test('gives a repeat the same reply, also after a kill and after the end', async ({
    node,
    deploy,
  }) => {
    const worker = await deploy(counter)
    const runs = counter(node, { concurrency: 0 })
    await runs.begin(0, { id: 'r' })
    for (const id of 'abcd') await runs.ask('r', 'add', 1, { id })
    worker.kill()
    await deploy(counter)
    expect(await runs.ask('r', 'add', 1, { id: 'b' })).toBe(2)
    expect(await runs.ask('r', 'add', 0)).toBe(4)
    await runs.wait('r')
    expect(await runs.ask('r', 'add', 1, { id: 'c' })).toBe(3)
    expect(await errorOf(runs.ask('r', 'add', 1))).toMatchObject({
      code: 'not-running',
      outcome: 'not-applied',
    })
  })

  test('throws a refusal and bad input to the caller, and the run goes on', async ({ node }) => {
    const runs = counter(node, { retainMs: 0 })
    await runs.begin(0, { id: 'r' })
    expect(await errorOf(runs.ask('r', 'add', -1))).toMatchObject({
      code: 'refused',
      details: { payload: -1 },
    })
    expect((await errorOf(runs.ask('r', 'add', 'x'))).code).toBe('schema-mismatch')
    expect((await errorOf(runs.ask('r', 'sub', 1))).message).toContain('its requests are "add"')
    expect((await errorOf(runs.ask('none', 'add', 1))).code).toBe('not-running')
    expect(await runs.ask('r', 'add', 0)).toBe(0)
  })

  test('says whether a request without a reply was read', async ({ node, pass, events }) => {
    const runs = workflow(node, 'w', {}, async (_, flow) => {
      ;(await flow.waitForRequest('odd')).reply(() => {})
      await flow.waitForRequest('read')
      await flow.sleep('nap', 1_000)
    })
    await runs.begin(null, { id: 'r' })
    const aborted = new AbortController()
    const requests = ['odd', 'read', 'unread'].map((name) => errorOf(runs.ask('r', name)))
    requests.push(errorOf(runs.ask('r', 'unread', 1, { id: 'mine', signal: aborted.signal })))
    await pass(500)
    aborted.abort()
    expect(await Promise.all(requests)).toMatchObject([
      {
        code: 'no-reply',
        outcome: 'unknown',
        message: expect.stringContaining('cannot be stored'),
      },
      { code: 'no-reply', outcome: 'unknown' },
      { code: 'not-running', outcome: 'not-applied' },
      { code: 'cancelled', outcome: 'unknown', details: { requestId: 'mine' } },
    ])
    expect([(await runs.wait('r')).status, events('workflowValueDropped').length]).toEqual([
      'completed',
      1,
    ])
  })

  test('throws if another run has taken the place of the one that it asked', async ({
    deploy,
    pass,
  }) => {
    const define = (concurrency) => (on) =>
      workflow(on, 'w', { concurrency }, (_, flow) => flow.waitForSignal('end'))
    const runs = (await deploy(define(1))).app
    const web = await deploy(define(0))
    await runs.begin(null, { id: 'r' })
    const request = errorOf(web.app.ask('r', 'a'))
    await pass(200)
    web.pause(2_000)
    await runs.signal('r', 'end')
    await runs.wait('r')
    await runs.signalOrBegin('r', 'other', 1, null)
    expect(await request).toMatchObject({ outcome: 'unknown' })
  })

  test('throws if the run continues as new without a reply', async ({ node }) => {
    const runs = workflow(node, 'w', {}, (_, flow) =>
      flow.waitForRequest('a').then(() => flow.continueAsNew(null)),
    )
    await runs.begin(null, { id: 'r' })
    expect(await errorOf(runs.ask('r', 'a'))).toMatchObject({
      code: 'no-reply',
      outcome: 'unknown',
    })
  })
})

describe('messages', () => {
  test('are consumed one at a time by waitForAny, in their stored order', async ({ node }) => {
    const runs = workflow(node, 'w', {}, async (_, flow) => {
      const got = []
      for (;;) {
        const next = await flow.waitForAny('next', {
          signals: ['a', 'b'],
          requests: ['a'],
          timeoutMs: 60_000,
        })
        if (next.kind === 'timeout') return got
        got.push(`${next.kind} ${next.name} ${next.payload}`)
        if (next.kind === 'request') next.reply(got.length)
      }
    })
    await runs.begin(null, { id: 'r', delayMs: 1_000 })
    const sent = [
      runs.signal('r', 'b', 1),
      runs.signal('r', 'c', 2),
      runs.ask('r', 'a', 3),
      runs.signal('r', 'a'),
    ]
    expect((await Promise.all(sent))[2]).toBe(2)
    expect((await runs.wait('r')).result).toEqual([
      'signal b 1',
      'request a 3',
      'signal a undefined',
    ])
  })

  test('reach waits of different names in their stored order', async ({ node }) => {
    const got = []
    const runs = workflow(node, 'w', {}, (_, flow) =>
      Promise.all(
        ['a', 'b'].map(async (name) => {
          for (const _ of range(2)) got.push(await flow.waitForSignal(name))
        }),
      ),
    )
    await runs.begin(null, { id: 'r', delayMs: 1_000 })
    for (const payload of ['b1', 'b2', 'a1', 'a2']) await runs.signal('r', payload[0], payload)
    await runs.wait('r')
    expect(got).toEqual(['b1', 'b2', 'a1', 'a2'])
  })

  test('of signalOrBegin begin a run afresh that waitForAny has left', async ({ node, pass }) => {
    const runs = workflow(node, 'w', {}, async (_, flow) => {
      const { name } = await flow.waitForAny('next', { signals: ['item', 'close'] })
      return flow.step('save', () => pass(1_000).then(() => name))
    })
    await runs.signalOrBegin('r', 'close', 1, null)
    await pass(500)
    await runs.signalOrBegin('r', 'item', 1, null)
    expect((await runs.wait('r')).result).toBe('item')
  })

  test('without a payload differ from a timeout', async ({ node }) => {
    const runs = workflow(node, 'w', {}, async (_, flow) => [
      await flow.waitForSignal('go', { timeoutMs: 1_000 }),
      await flow.waitForSignal('go', { timeoutMs: 1_000 }),
    ])
    await runs.signalOrBegin('r', 'go', undefined, null)
    expect((await runs.wait('r')).result).toStrictEqual([null, undefined])
  })

  test('in a steady stream starve no timer, exit or other run', async ({ node, deploy, pass }) => {
    const bodies = {
      reads: async (flow) => {
        for (;;) await flow.waitForSignal('n')
      },
      sleeps: (flow) => flow.sleep('nap', 500),
      continues: (flow) => flow.continueAsNew('sleeps'),
      hasBug: () => null.property,
      quiet: () => {},
    }
    const define = (concurrency) => (on) =>
      workflow(on, 'w', { concurrency }, (name, flow) => bodies[name](flow))
    const worker = await deploy(define(1))
    const { batch } = await worker.node.port('jobs')
    const { exchange } = batch
    batch.exchange = (...args) => pass(10).then(() => exchange(...args))
    const runs = define(0)(node)
    const names = Object.keys(bodies)
    for (const id of names) await runs.begin(id, { id, delayMs: 100 })
    const statuses = () => Promise.all(names.map(async (id) => (await runs.find(id)).status))
    let isFlooding = true
    const flood = (async () => {
      while (isFlooding) {
        for (const id of names.slice(0, -1)) runs.signal(id, 'n', 1).catch(() => {})
        await pass(8)
      }
    })()
    await pass(6_000)
    expect(await statuses()).toEqual(['running', 'completed', 'completed', 'parked', 'completed'])
    isFlooding = false
    await flood
  })

  test('do not keep a process from stopping', async ({ node, deploy, pass, nowMs }) => {
    const define = (concurrency) => (on) =>
      workflow(on, 'w', { concurrency }, async (_, flow) => {
        for (const _ of range(300)) await flow.waitForSignal('n')
        await hang()
      })
    const runs = define(0)(node)
    await runs.begin(null, { id: 'r' })
    await Promise.all(range(300).map((at) => runs.signal('r', 'n', at)))
    const worker = await deploy(define(1))
    const { batch } = await worker.node.port('jobs')
    const { exchange } = batch
    batch.exchange = (...args) => pass(20).then(() => exchange(...args))
    await pass(200)
    const fromMs = nowMs()
    await worker.node.stop()
    expect(nowMs() - fromMs).toBeLessThan(300)
  })
})
