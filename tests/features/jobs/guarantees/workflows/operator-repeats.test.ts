/** No combination of operator commands repeats finished work, or hides its effect. */
import { refuse } from 'holdfast'
import { job, type Workflow, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { all, fail } from '../helpers.ts'
import { type Deployed, test } from '../virtual-time.ts'

describe('skip', () => {
  /** Each deploy replaces the process by one whose function runs these steps, and then waits for a signal. */
  function deploys({ deploy, pass }, last = () => 'done') {
    const ran = []
    let current: Deployed<Workflow> | undefined
    async function to(...names) {
      await current?.node.stop()
      current = await deploy((on) =>
        workflow(on, 'w', {}, async (_, flow) => {
          for (const name of names)
            await flow.step(name, () => ran.push(name), {
              compensate: () => ran.push(`undo ${name}`),
            })
          await flow.waitForSignal('go')
          return flow.step('last', last)
        }),
      )
      await current.app.begin(0, { id: 'r' })
      await pass(1_000)
      return current.app
    }
    return { ran, to }
  }

  for (const changed of [
    ['new', 'a', 'b'],
    ['b', 'a'],
    ['a', 'new', 'b'],
    ['renamed', 'b'],
  ]) {
    test(`is refused after a deploy of ${changed}, and a rollback ends the run`, async (fixture) => {
      const { ran, to } = deploys(fixture)
      await to('a', 'b')
      const made = await to(...changed)
      await made.signal('r', 'go')
      for (const waitMs of [1_000, 1_000, 60_000]) {
        await fixture.pass(1_000).then(() => made.skip('r'))
        await fixture.pass(waitMs)
        expect((await made.find('r')).parked.reason.match(/was refused/g)).toHaveLength(1)
      }
      const restored = await to('a', 'b')
      await restored.retry('r')
      expect((await restored.wait('r')).result).toBe('done')
      expect(ran).toEqual(['a', 'b'])
    })
  }

  test('of a cancelled run does not drop the compensation of a step that is still there', async (fixture) => {
    const { ran, to } = deploys(fixture)
    await to('charge')
    const made = await to('reserve', 'charge')
    await made.cancel('r')
    await fixture.pass(1_000)
    await made.skip('r')
    await fixture.pass(60_000)
    expect((await made.find('r')).parked.reason).toContain('makes step "charge" later')
    expect(await (await to('charge')).wait('r')).toEqual({ status: 'cancelled' })
    expect(ran).toEqual(['charge', 'undo charge'])
  })

  test('of a removed step keeps the results of those after it', async (fixture) => {
    const { ran, to } = deploys(fixture)
    await to('a', 'b', 'c')
    const made = await to('b', 'c', 'new')
    await made.signal('r', 'go')
    await fixture.pass(1_000)
    expect(await made.skip('r')).toBe(true)
    await made.signal('r', 'go')
    expect((await made.wait('r')).result).toBe('done')
    expect(ran).toEqual(['a', 'b', 'c', 'new'])
  })

  test('of a child whose job was renamed begins no second child after a crash', async ({
    node,
    deploy,
    pass,
  }) => {
    const ran = []
    for (const name of ['old', 'new']) job(node, name).consume(() => ran.push(name) && pass(20_000))
    const define = (name) => (on) => {
      const pay = job(on, name)
      return workflow(on, 'w', { ttlMs: 1_000 }, (_, flow) =>
        Promise.all([flow.run('pay', pay, 0), flow.step('slow', () => pass(900))]),
      )
    }
    const old = await deploy(define('old'))
    await old.app.begin(0, { id: 'r' })
    await pass(500)
    old.kill()
    const { app } = await deploy(define('new'))
    await pass(10_000)
    expect(await app.skip('r')).toBe(true)
    await app.wait('r')
    expect(ran).toEqual(['old'])
  })

  test('of a finished step makes a later refusal unknown', async (fixture) => {
    const { to } = deploys(fixture, () => refuse('no'))
    await to('charge')
    const made = await to()
    await made.signal('r', 'go')
    await fixture.pass(1_000)
    await made.skip('r')
    expect((await made.wait('r')).error).toMatchObject({ code: 'refused', outcome: 'unknown' })
  })
})

describe('a failed child', () => {
  const calls = {
    run: (flow, pay) => flow.run('pay', pay, 0),
    begin: async (flow, pay) => (await flow.begin('pay', pay, 0)).result(),
  }
  async function failOnce({ node, pass }, call, options = {}) {
    const [pay, ids] = [job(node, 'pay', options), []]
    pay.consume((_, { id }) => (ids.push(id) === 1 ? fail() : pass(500).then(() => 'paid')), {
      attemptsMax: 1,
    })
    const order = workflow(node, 'order', {}, async (_, flow) => {
      await flow.step('ship', () => 1, { pivot: true })
      return call(flow, pay)
    })
    await order.begin(0, { id: 'r' })
    await pass(1_000)
    return { pay, order, ids }
  }

  for (const [method, call] of Object.entries(calls)) {
    test(`of flow.${method} that was retried by itself gives its result to the retried run`, async (fixture) => {
      const { pay, order, ids } = await failOnce(fixture, call)
      await pay.retry(ids[0])
      expect(await order.retry('r')).toBe(false)
      await pay.wait(ids[0])
      expect(await order.retry('r')).toBe(true)
      expect((await order.wait('r')).result).toBe('paid')
      expect(await all(pay.list())).toHaveLength(1)
    })
  }

  test('that was retried by itself and has expired does not run again', async (fixture) => {
    const retention = { retainMs: 0, retainFailedMs: 60_000 }
    const { pay, order, ids } = await failOnce(fixture, calls.run, retention)
    await pay.retry(ids[0])
    await fixture.pass(120_000)
    await order.retry('r')
    expect((await order.wait('r')).result).toBe('paid')
    expect(ids).toHaveLength(2)
  })

  test('that was retried by itself leaves a later flow.patched true', async (fixture) => {
    const { pay, order, ids } = await failOnce(fixture, (flow, pay) =>
      calls.run(flow, pay).then(() => flow.patched('receipt')),
    )
    await pay.retry(ids[0])
    await pay.wait(ids[0])
    await order.retry('r')
    expect((await order.wait('r')).result).toBe(true)
  })

  for (const detached of [false, true]) {
    test(`is retried by retryAll only if it is detached: ${detached}`, async (fixture) => {
      const { pay } = await failOnce(fixture, (flow, pay) => flow.run('pay', pay, 0, { detached }))
      expect(await pay.retryAll()).toBe(Number(detached))
    })
  }
})

test('a cancel that another one overtakes reports that the run is cancelled', async ({
  node,
  deploy,
  pass,
}) => {
  const define = (concurrency) => (on) =>
    workflow(on, 'w', { concurrency }, (_, flow) => flow.waitForSignal('never'))
  const { app } = await deploy(define(1))
  const runs = define(0)(node)
  await runs.begin(null, { id: 'r' })
  await pass(500)
  const store = await node.port('jobs')
  const { journal } = store
  store.journal = async (...args) => {
    store.journal = journal
    const entries = await journal(...args)
    await app.cancel('r')
    await app.wait('r')
    return entries
  }
  expect(await runs.cancel('r')).toBe(true)
})
