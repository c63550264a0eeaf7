/** The commands for many jobs or runs change exactly those that the filter selects, and count them. */
import { refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { OutcomeUnknownError, UnavailableError } from '../../../../src/core/errors/errors.ts'
import { aborted, dayMs, fail, idsOf, onExchange, range, spy } from './helpers.ts'
import { hang, test } from './virtual-time.ts'

/** With the input `fail`, a job fails and a run is parked. */
const kinds = {
  job(node) {
    const made = job(node, 'x')
    made.consume((input) => (input === 'stay' ? hang() : input === 'fail' && refuse('no')), {
      concurrency: 9,
    })
    return made
  },
  workflow: (node) =>
    workflow(node, 'x', {}, async (input, flow) => {
      if (input === 'stay') await flow.sleep('z', dayMs)
      if (input === 'fail') await flow.step('p', fail, { pivot: true, attemptsMax: 1 })
    }),
}

describe.each(Object.entries(kinds))('a %s:', (_, define) => {
  async function filled({ node, pass }) {
    const made = define(node)
    await made.beginAll([
      ...['stay', 'fail', 'end'].map((id) => ({ id, input: id })),
      ...['a', 'b'].map((id) => ({ id, input: 'stay', group: id, tags: { id }, delayMs: dayMs })),
    ])
    await pass(200)
    return made
  }

  for (const [filter, ids] of [
    [undefined, ['a', 'b', 'stay']],
    [{ status: 'delayed' }, ['a', 'b']],
    [{ status: 'running' }, ['stay']],
    [{ status: 'waiting' }, []],
    [{ status: [] }, []],
    [{ group: 'a' }, ['a']],
    [{ tags: { id: 'b' } }, ['b']],
    [{ status: 'delayed', order: 'oldest', limit: 1 }, ['a']],
    [{ toMs: 1 }, []],
  ]) {
    test(`cancelAll(${JSON.stringify(filter)})`, async (fixture) => {
      const made = await filled(fixture)
      expect(await made.cancelAll(filter)).toBe(ids.length)
      await fixture.pass(200)
      expect((await idsOf(made.list({ status: 'cancelled' }))).sort()).toEqual(ids)
    })
  }

  test('a filter whose conditions would be ignored changes nothing', async (fixture) => {
    const made = await filled(fixture)
    for (const filter of [
      Promise.resolve({ group: 'a' }),
      new Map([['group', 'a']]),
      new URLSearchParams('group=a'),
      new Set(['a']),
      new Date(0),
      { id: undefined },
    ]) {
      for (const method of ['cancelAll', 'retryAll', 'discardAll'])
        await expect(made[method](filter)).rejects.toMatchObject({ outcome: 'invalid' })
    }
    const paging = { after: undefined, limit: undefined, order: undefined, signal: undefined }
    expect(await made.cancelAll(paging)).toBe(3)
  })

  test('retryAll leaves what was cancelled, and discardAll what has not ended', async (fixture) => {
    const made = await filled(fixture)
    await Promise.all([made.cancel('a'), made.pause()])
    expect([await made.retryAll(), await made.retryAll()]).toEqual([1, 0])
    expect([await made.discardAll(), await made.discardAll()]).toEqual([2, 0])
    expect((await idsOf(made.list())).sort()).toEqual(['b', 'fail', 'stay'])
  })

  test('cancelAll follows what starts during its listing, and leaves what is begun meanwhile', async ({
    node,
    pass,
  }) => {
    const made = define(node)
    await made.begin('stay', { id: 'moves', delayMs: 100 })
    const store = await node.port('jobs')
    const { list } = store
    store.list = async (...parameters) => {
      const page = await list(...parameters)
      if (page.jobs.length === 0) return page
      store.list = list
      await pass(500)
      await made.begin('stay', { id: 'later' })
      return page
    }
    expect(await made.cancelAll()).toBe(1)
    await pass(200)
    expect(await idsOf(made.list({ status: 'cancelled' }))).toEqual(['moves'])
  })

  test('beginAll names the items that it did not store', async ({ node }) => {
    const made = define(node)
    await made.begin(1, { id: 'b' })
    const beginAll = (...ids) => made.beginAll(ids.map((id) => ({ id, input: 2 })))
    await expect(beginAll('a', 'b')).rejects.toMatchObject({
      outcome: 'unknown',
      details: { indexes: [1], ids: ['b'] },
    })
    await expect(beginAll('b')).rejects.toMatchObject({ code: 'id-reused' })
  })
})

for (const [storedCount, error, expected] of [
  [0, new UnavailableError('down'), { outcome: 'not-applied' }],
  [0, new OutcomeUnknownError('lost'), { outcome: 'unknown', details: { count: 0 } }],
  [200, new UnavailableError('down'), { outcome: 'unknown', details: { count: 200 } }],
] as const) {
  test(`a command that meets ${error.code} after ${storedCount} jobs is ${expected.outcome}`, async ({
    node,
  }) => {
    const made = job(node, 'x')
    await made.beginAll(range(storedCount + 1).map((input) => ({ input })))
    let count = 0
    await onExchange(node, ([{ exchange }], _, send) => {
      count += exchange.writes.length
      return count > storedCount ? Promise.reject(error) : send()
    })
    await expect(made.cancelAll()).rejects.toMatchObject(expected)
  })
}

for (const [status, count] of [
  [['running'], 2],
  [['running', 'delayed'], 2],
  [['running', 'waiting'], 250],
] as const) {
  test(`cancelAll of ${status} takes what matched, while a worker refills its slots`, async ({
    node,
    pass,
  }) => {
    const made = job(node, 'x')
    await made.beginAll(range(250).map((input) => ({ input })))
    await pass(10)
    made.consume((_, { signal }) => aborted(signal), { concurrency: 2 })
    await pass(200)
    spy(await node.port('jobs'), 'list', (send) => pass(500).then(send))
    expect(await made.cancelAll({ status })).toBe(count)
  })
}
