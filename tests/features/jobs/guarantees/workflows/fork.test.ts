/** Forks of a workflow run. */
import { HoldfastError, refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { onExchange, range } from '../helpers.ts'
import { hang, test } from '../virtual-time.ts'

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

  for (const change of ['is cancelled', 'is discarded', 'continues as new']) {
    test(`gives the same fork for a repeat after the original ${change}`, async ({
      node,
      pass,
    }) => {
      const runs = workflow(node, 'w', {}, async (_, flow) => {
        await flow.step('charge', () => {}, { compensate() {} })
        if (await flow.waitForSignal('go')) return flow.continueAsNew(null)
      })
      await runs.begin(null, { id: 'r' })
      await pass(500)
      const fork = (before) => runs.fork('r', { before, id: 'f' })
      await fork('go')
      if (change === 'is cancelled') await runs.cancel('r')
      else await runs.signal('r', 'go', change === 'continues as new')
      await pass(500)
      if (change === 'is discarded') expect(await runs.discard('r')).toBe(true)
      expect(await fork('go')).toEqual({ id: 'f' })
      await expect(fork('charge')).rejects.toMatchObject({ outcome: 'invalid' })
    })
  }

  test('refuses to build on a step that was compensated', async ({ node }) => {
    const { runs, ids, ended } = define(node, 'r')
    await ended
    await expect(runs.fork('r', { before: 'ship' })).rejects.toThrow('fork before "charge"')
    const { id } = await runs.fork('r', { before: 'charge' })
    expect([(await runs.wait(id)).status, new Set(ids.charge).size]).toEqual(['completed', 2])
  })

  test('keeps a signal that had arrived before its wait', async ({ node }) => {
    const { runs, ended } = define(node)
    await ended
    const { id } = await runs.fork('r', { before: 'approved' })
    expect((await runs.wait(id)).result[1]).toBe('ada')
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

describe('an interrupted fork', () => {
  /** The original has continued once, and its copy takes two writes. Loses the reply to the fork's `nth` write, counting the add. */
  async function interrupt(node, nth) {
    const ran = []
    const runs = workflow(node, 'w', {}, async (pass, flow) => {
      if (pass === 0) return flow.continueAsNew(1)
      if (pass === 2) return 'done'
      for (const n of range(2))
        await flow.step(`large ${n}`, () => ran.push('large') && 'x'.repeat(600_000))
      await flow.step('ship', () => ran.push('ship'))
      return flow.id === 'r' ? 'done' : flow.continueAsNew(2)
    })
    await runs.run(0, { id: 'r' })
    ran.length = 0
    let writes = 0
    function loseReply(reply) {
      if (++writes === nth) throw new HoldfastError('outcome-unknown', 'unknown', 'no reply')
      return reply
    }
    const { batch } = await node.port('jobs')
    const { add } = batch
    batch.add = (...args) => add(...args).then(loseReply)
    await onExchange(node, (requests, _, send) =>
      JSON.stringify(requests).includes('"from"') ? send().then(loseReply) : send(),
    )
    const fork = () => runs.fork('r', { before: 'ship', id: 'f' })
    const error = await fork().catch((thrown) => thrown)
    expect(error).toMatchObject({ outcome: 'unknown', details: { id: 'f' } })
    expect(error.message).toMatch(/fork again with this id: no reply$/)
    return { runs, ran, fork }
  }

  for (const nth of [1, 2, 3, 4]) {
    test(`is completed by a repeat, after write ${nth}`, async ({ node, pass }) => {
      const { runs, ran, fork } = await interrupt(node, nth)
      await fork()
      await pass(1_000)
      expect([(await runs.find('f')).status, ran]).toEqual(['completed', ['ship']])
    })

    test(`ends without a repeat, and runs once with a late one, after write ${nth}`, async (fixture) => {
      const { runs, ran, fork } = await interrupt(fixture.node, nth)
      await fixture.pass(65_000)
      const failed = { error: { code: 'fork-incomplete', outcome: 'not-applied' } }
      expect(await runs.find('f')).toMatchObject(nth < 3 ? failed : { status: 'completed' })
      await fork()
      expect([(await runs.wait('f')).status, ran]).toEqual(['completed', ['ship']])
    })
  }

  for (const command of ['signal', 'cancel']) {
    test(`never runs after a ${command}, and says so`, async ({ node, pass }) => {
      const { runs, ran, fork } = await interrupt(node, 2)
      await runs[command]('f', 'early')
      await expect(fork()).rejects.toMatchObject({
        code: 'fork-incomplete',
        outcome: 'not-applied',
      })
      await pass(65_000)
      const status = command === 'signal' ? 'failed' : 'cancelled'
      expect([(await runs.find('f')).status, ran]).toEqual([status, []])
    })
  }
})
