/** `list` and the bulk commands keep to their order, filter, limit and signal. */
import { refuse } from 'holdfast'
import { job } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { all, dayMs, errorOf, idsOf, onExchange, range, spy } from '../helpers.ts'
import { test } from '../virtual-time.ts'

describe('list', () => {
  test('merges statuses by code point within a millisecond', async ({ node }) => {
    const mail = job(node, 'j')
    const ids = ['a', 'a\n', 'ab', 'abc', 'b', '\uffff', '🙂']
    await mail.beginAll(ids.map((id, at) => ({ id, input: 0, delayMs: (at % 2) * dayMs })))
    const listed = await all(mail.list({ order: 'oldest' }))
    expect(listed.map(({ id }) => id)).toEqual(ids)
    expect(await idsOf(mail.list())).toEqual(ids.toReversed())
    expect(await idsOf(mail.list({ order: 'oldest', after: listed[1].cursor }))).toEqual(
      ids.slice(2),
    )
    for (const after of ['1: ', '1:\0', `1:${'a'.repeat(201)}`, '1:\ud800', ['1:a']])
      await expect(all(mail.list({ after }))).rejects.toThrow('the cursor of a listed job')
    await all(mail.list({ after: `1:${'a'.repeat(200)}` }))
    expect((await errorOf(all(mail.list({ signal: AbortSignal.abort() })))).code).toBe('cancelled')
  })

  test('reads no page beyond its limit, and smaller pages of large jobs', async ({ node }) => {
    const mail = job(node, 'j')
    await mail.beginAll(range(140).map((input) => ({ input })))
    let padding = ''
    const reads = spy(await node.port('jobs'), 'list', async (send) => {
      const page = await send()
      return { ...page, jobs: page.jobs.map((one) => ({ ...one, result: padding })) }
    })
    async function limitsOf(options) {
      await all(mail.list({ status: 'waiting', ...options }))
      return reads.splice(0).map(([, { limit }]) => limit)
    }
    expect(await limitsOf({ limit: 5 })).toEqual([5])
    const ofSmallJobs = await limitsOf({})
    expect(ofSmallJobs.length).toBeLessThan(10)
    padding = 'x'.repeat(500_000)
    const ofLargeJobs = await limitsOf({})
    expect(ofLargeJobs.at(-1)).toBeLessThan(ofSmallJobs.at(-1))
    expect(ofLargeJobs.at(-1) * padding.length).toBeLessThanOrEqual(16_000_000)
  })

  test('names each value that it cannot read', async ({ node }) => {
    const mail = job(node, 'j')
    mail.consume((input) => input || refuse('no'))
    await Promise.all([mail.run(1), mail.run(0)])
    let damage = {}
    spy(await node.port('jobs'), 'list', async (send) => ({
      jobs: (await send()).jobs.map((one) => ({ ...one, ...damage })),
    }))
    for (const [status, column, field] of [
      ['completed', 'input', 'input'],
      ['completed', 'meta', 'input'],
      ['completed', 'progress', 'progress'],
      ['completed', 'result', 'result'],
      ['failed', 'result', 'error'],
    ]) {
      damage = { [column]: '{' }
      const [listed] = await all(mail.list({ status }))
      expect(listed.status).toEqual(status)
      expect(Object.keys(listed.unreadable)).toEqual([field])
      const cause = listed.unreadable[field]
      const message = `the stored error cannot be read: ${cause.message}`
      expect(listed[field]).toEqual(
        field === 'error' ? { name: 'Error', message, outcome: 'unknown', cause } : undefined,
      )
      if (column !== 'result') expect(listed.result).toBe(1)
    }
  })

  test('leaves out the fields that a job does not have', async ({ node }) => {
    const mail = job(node, 'j')
    await mail.begin(0)
    const keys = Object.keys((await all(mail.list()))[0]).sort()
    expect(keys).toEqual(['attempt', 'createdAtMs', 'cursor', 'id', 'input', 'priority', 'status'])
  })
})

describe('a bulk command', () => {
  test('refuses a status that it cannot change', async ({ deploy }) => {
    const { app } = await deploy((own) => job(own, 'j'), { strict: false })
    await app.retryAll({ status: [] })
    await expect(app.cancelAll({ status: ['completed', 'failed'] })).rejects.toThrow(
      'status completed, failed; it applies to delayed, waiting, running',
    )
    await expect(app.retryAll({ status: 'completed' })).rejects.toThrow('retryAll() of job "j"')
    await expect(app.cancelAll(new Map())).rejects.toThrow(
      'filter of cancelAll() of job "j" is a Map, which would select all',
    )
  })

  test('stops at its signal after a batch of 200', async ({ node }) => {
    const mail = job(node, 'j')
    await mail.beginAll(range(201).map((input) => ({ input })))
    const abort = new AbortController()
    await onExchange(node, (_, __, send) => send().finally(() => abort.abort()))
    expect(await errorOf(mail.cancelAll({ signal: abort.signal }))).toMatchObject({
      outcome: 'unknown',
      message:
        'cancelAll() of job "j" has changed at least 200 and then stopped; call it again: the wait was aborted',
      details: { count: 200 },
      cause: { code: 'cancelled' },
    })
  })

  test('keeps to its limit, cursor and time range', async ({ node, pass, nowMs }) => {
    const mail = job(node, 'j')
    const times = []
    for (const id of 'abcdef') {
      times.push(Math.floor(nowMs()))
      await mail.begin(0, { id })
      await pass(100)
    }
    const [, { cursor }] = await all(mail.list())
    expect(await mail.cancelAll({ fromMs: times[5] + 50 })).toBe(0)
    expect(await mail.cancelAll({ after: cursor, limit: 1 })).toBe(1)
    expect(await mail.cancelAll({ order: 'oldest', limit: 1 })).toBe(1)
    expect(await mail.cancelAll({ fromMs: times[2] - 50, toMs: times[4] + 50 })).toBe(2)
    expect(await idsOf(mail.list({ status: 'waiting' }))).toEqual(['f', 'b'])
  })
})
