/** What a child gets from its parent, and what happens to it when the parent stops. */
import { job } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { all, fail, nothing } from '../helpers.ts'
import { test } from '../virtual-time.ts'
import { begun } from './helpers.ts'

describe('a child', () => {
  test('gets its options, and its input as it was at the call', async (fixture) => {
    const child = job(fixture.node, 'j')
    const options = { priority: 3, group: 'g', tags: { a: 'b' } }
    await begun(fixture, (flow) => {
      const input = { count: 1 }
      const result = flow.run('c', child, input, { ...options, delayMs: 5_000 })
      input.count = 2
      return result
    })
    const [found] = await all(child.list())
    expect(found).toMatchObject({ ...options, status: 'delayed', input: { count: 1 } })
    expect(Math.round((found.dueAtMs - found.createdAtMs) / 100)).toBe(50)
  })

  for (const [ending, end] of Object.entries({
    returns: nothing,
    'continues as new': (flow) => flow.continueAsNew(1),
    throws: fail,
  })) {
    test(`is cancelled unless it is detached when its parent ${ending}`, async (fixture) => {
      const child = job(fixture.node, 'j')
      await begun(fixture, async (flow, input) => {
        if (input === 1) return
        await flow.begin('attached', child, 'attached')
        await flow.begin('detached', child, 'detached', { detached: true })
        flow.run('late', child, 'late')
        if (end !== fail) flow.run('late and detached', child, 'both', { detached: true })
        return end(flow)
      })
      const children = (await all(child.list())).map(({ input, status }) => `${input} ${status}`)
      expect(children.sort()).toEqual([
        'attached cancelled',
        ...(end === fail ? [] : ['both waiting']),
        'detached waiting',
      ])
    })
  }

  test('keeps running while its parent is parked after the pivot', async (fixture) => {
    const child = job(fixture.node, 'j')
    const runs = await begun(fixture, async (flow) => {
      await flow.step('p', nothing, { pivot: true })
      await flow.begin('c', child, 0).then(fail)
    })
    expect((await runs.find('r')).status).toBe('parked')
    expect(await all(child.list())).toMatchObject([{ status: 'waiting' }])
  })

  test('that an operator cancels is compensated without a result', async (fixture) => {
    const child = job(fixture.node, 'j')
    const undone = []
    const compensate = (result) => void undone.push(result)
    const runs = await begun(fixture, (flow) => flow.run('c', child, 0, { compensate }))
    await child.cancelAll()
    expect((await runs.wait('r')).error).toMatchObject({
      code: 'cancelled',
      outcome: 'unknown',
      message: 'child "c" was cancelled',
    })
    expect(undone).toMatchObject([undefined])
  })
})
