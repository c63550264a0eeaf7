/** Forks of a workflow run. */
import { refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { hang, test } from './virtual-time.ts'

describe('fork', () => {
  function define(node, failing) {
    const ids = { charge: [], ship: [], undo: [] }
    const runs = workflow(node, 'w', {}, async (_, flow) => {
      const token = flow.uuid()
      const compensate = (_, { id }) => ids.undo.push(id)
      await flow.step('charge', ({ id }) => void ids.charge.push(id), { compensate })
      const by = await flow.waitForSignal('approved')
      flow.tag({ approved: by })
      await flow.step('ship', ({ id }) => ids.ship.push(id) && flow.id === failing && refuse('no'))
      return [token, by]
    })
    const ended = runs.signalOrBegin('r', 'approved', 'ada', null).then(() => runs.wait('r'))
    return { runs, ids, ended }
  }

  test('repeats a run from one call, with new ids, and undoes nothing of the original', async ({
    node,
  }) => {
    const { runs, ids, ended } = define(node, 'third')
    const end = await ended
    const fork = () => runs.fork('r', { before: 'ship', id: 'again' })
    expect([...(await Promise.all([fork(), fork()])), await fork()]).toEqual(
      Array(3).fill({ id: 'again' }),
    )
    expect([await runs.wait('again'), (await runs.find('again')).forkOf]).toEqual([end, 'r'])
    await runs.fork('again', { before: 'ship', id: 'third' })
    expect((await runs.wait('third')).status).toBe('failed')
    expect([ids.charge.length, new Set(ids.ship).size, ids.undo]).toEqual([1, 3, []])
  })

  test('refuses to build on a step that was compensated', async ({ node }) => {
    const { runs, ids, ended } = define(node, 'r')
    await ended
    await expect(runs.fork('r', { before: 'ship' })).rejects.toThrow('fork before "charge"')
    const { id } = await runs.fork('r', { before: 'charge' })
    expect([(await runs.wait(id)).status, new Set(ids.charge).size]).toEqual(['completed', 2])
  })

  test('has the tags of that time', async ({ node }) => {
    const { runs, ended } = define(node)
    await ended
    await runs.pause()
    const tagsBefore = async (before) =>
      (await runs.find((await runs.fork('r', { before })).id)).tags
    expect([await tagsBefore('approved'), await tagsBefore('ship')]).toEqual([
      undefined,
      { approved: 'ada' },
    ])
  })

  test('refuses an unknown run, call or taken id', async ({ node }) => {
    const { runs, ended } = define(node)
    await ended
    await expect(runs.fork('none', { before: 'ship' })).rejects.toThrow('has no id "none"')
    await expect(runs.fork('r', { before: 'pack' })).rejects.toThrow('"charge", "approved", "ship"')
    await expect(runs.fork('r', { before: 'ship', id: 'r' })).rejects.toMatchObject({
      code: 'id-reused',
    })
    await expect(runs.fork('r')).rejects.toMatchObject({ code: 'invalid-argument' })
  })

  test('keeps the result of a step that ran beside the call, and the id of the parent', async ({
    node,
    pass,
  }) => {
    const ran = []
    const runs = workflow(node, 'w', {}, async (_, flow) => {
      const step = (name, ms) => flow.step(name, () => pass(ms).then(() => ran.push(name)))
      await Promise.all([step('pay', 50), step('mail', 5).then(() => step('crm', 5))])
      await step('last', 0)
      return flow.parentId
    })
    const parent = workflow(node, 'parent', {}, async (_, flow) => {
      const begun = await flow.begin('child', runs, null)
      return begun.result().then(() => begun.id)
    })
    const { id } = await runs.fork((await parent.run(null, { id: 'p' })).result, { before: 'crm' })
    expect([(await runs.wait(id)).result, ran.slice(4)]).toEqual(['p', ['crm', 'last']])
  })

  test('keeps a child that ran beside a child, and repeats steps that were undone together', async ({
    node,
    pass,
  }) => {
    const ran = []
    const child = job(node, 'child')
    child.consume((name) => pass(name === 'pay' ? 50 : 5).then(() => ran.push(name)), {
      concurrency: 2,
    })
    const runs = workflow(node, 'w', {}, async (isUndone, flow) => {
      const step = (name) =>
        flow.step(name, () => pass(5).then(() => ran.push(name)), { compensate() {} })
      await Promise.all(
        isUndone
          ? ['a', 'b'].map(step)
          : ['ship', 'pay'].map((name) => flow.run(name, child, name)),
      )
      return isUndone ? refuse('no') : undefined
    })
    for (const [isUndone, before, again] of [
      [false, 'ship', ['ship']],
      [true, undefined, ['a', 'b']],
    ]) {
      const { id } = await runs.begin(isUndone)
      await runs.wait(id)
      ran.length = 0
      const [first] = (await runs.find(id)).steps
      await runs.wait((await runs.fork(id, { before: before ?? first.name })).id)
      expect(ran.sort()).toEqual(again)
    }
  })

  test('refuses to build on a step that is about to be compensated', async ({ node, pass }) => {
    const runs = workflow(node, 'w', {}, async (_, flow) => {
      await flow.step('charge', () => {}, { compensate() {} })
      await flow.step('reserve', () => {}, { compensate: () => refuse('stuck') })
      return refuse('no')
    })
    await runs.begin(null, { id: 'r' })
    await pass(1_000)
    await expect(runs.fork('r', { before: 'reserve' })).rejects.toThrow('fork before "charge"')
  })

  test('keeps the result of a child whose handle it has', async ({ node, pass }) => {
    const child = job(node, 'child')
    child.consume((isHanging, { id }) => (isHanging ? hang() : pass(1_000).then(() => id)), {
      concurrency: 4,
    })
    const runs = workflow(node, 'w', {}, async (isHanging, flow) => {
      const begun = await flow.begin('child', child, isHanging)
      await flow.step('between', () => {})
      return begun.result()
    })
    await runs.begin(true, { id: 'open' })
    const end = await runs.run(false, { id: 'r' })
    expect(await runs.wait((await runs.fork('r', { before: 'between' })).id)).toEqual(end)
    await expect(runs.fork('open', { before: 'between' })).rejects.toThrow('fork before "child"')
  })
})
