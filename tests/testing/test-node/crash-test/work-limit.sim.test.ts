import { expect, it } from 'vitest'
import { job, workflow } from '../../../../src/api/jobs.ts'
import { queue } from '../../../../src/api/messaging.ts'
import { crashAtEveryStep } from '../../../../src/testing/test-node/crash-at-every-step.ts'

const day = 86_400_000
const flowOf = (code) => (node) => workflow(node, 'work', {}, code)
const jobOf = (handlerOf) => (node) => {
  const work = job(node, 'work')
  work.consume(handlerOf(work))
  return work
}
const begin = (work) => work.begin(1, { id: 'w1' })

const endless = {
  continueAsNew: flowOf(async (month, flow) => {
    await flow.step('bill', () => {})
    await flow.sleep('month', 30 * day)
    return flow.continueAsNew(month + 1)
  }),
  'continueAsNew without a step or a sleep': flowOf((count, flow) => flow.continueAsNew(count + 1)),
  'a loop of steps': flowOf(async (_, flow) => {
    for (;;) await flow.step('poll', () => {})
  }),
  'a loop of sleeps': flowOf(async (_, flow) => {
    for (;;) await flow.sleep('rest', day)
  }),
  runLater: jobOf(
    () =>
      (_, { runLater }) =>
        runLater(60_000),
  ),
  'a job that begins itself': jobOf((work) => (count) => work.begin(count + 1)),
  'a consumer that sends to its own queue': (node) => {
    const echoes = queue(node, 'echoes')
    echoes.consume((count) => echoes.send(count + 1), { concurrency: 1 })
    return { begin: echoes.send }
  },
}

it.each(Object.entries(endless))('gives up on %s', async (_name, define) => {
  let scenarios = 0
  const test = crashAtEveryStep(() => {
    scenarios += 1
    return { define, run: begin, check: () => expect.unreachable('the work has not ended') }
  })
  await expect(test).rejects.toThrow(
    /^the scenario failed without any crash: its work does not end/,
  )
  expect(scenarios).toBe(1)
})

it('names the crash after which the work does not end', async () => {
  const test = crashAtEveryStep(() => {
    let calls = 0
    const define = jobOf(
      () =>
        (_, { runLater }) =>
          ++calls === 1 ? 'done' : runLater(0),
    )
    return { define, run: begin, check() {} }
  })
  await expect(test).rejects.toMatchObject({
    point: 'after the handler of `work` ran, before its result was stored',
    message: expect.stringContaining('its work does not end'),
  })
})

it('runs a long scenario that ends', async () => {
  const define = flowOf(async (_, flow) => {
    for (let days = 0; days < 100; days++) await flow.sleep('day', day)
    await flow.step('renew', () => {})
  })
  const check = async (work) => (await work.find('w1')).status === 'completed'
  expect((await crashAtEveryStep(() => ({ define, run: begin, check }))).points).toHaveLength(3)
})

it('tries one point of a scenario that has too many for all', async () => {
  const define = flowOf(async (_, flow) => {
    for (let page = 0; page < 2_000; page++) await flow.step('copy', () => {})
  })
  const check = async (work) => (await work.find('w1')).status === 'completed'
  const only = 'before `copy` ran (#1999)'
  const { points } = await crashAtEveryStep(() => ({ define, run: begin, check }), { only })
  expect(points).toEqual([only])
})
