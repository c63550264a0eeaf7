import { describe, expect, it } from 'vitest'
import { lock } from '../../src/api/coordination.ts'
import { workflow } from '../../src/api/jobs.ts'
import { sleep } from '../../src/api/runtime.ts'
import { saga, tcc } from '../../src/api/transactions.ts'
import { withNode } from '../../src/testing/with-node.ts'

const names = ['a', 'b', 'c', 'd', 'e']
const nothing = () => {}
const kinds = {
  saga: (node, run) => names.reduce((steps, name) => steps.step(name, { run }), saga(node, 'pay')),
  tcc: (node, run) =>
    names.reduce(
      (steps, name) => steps.step(name, { try: run, confirm: nothing, cancel: nothing }),
      tcc(node, 'pay', { timeoutMs: 60_000 }),
    ),
  workflow: (node, run) =>
    workflow(node, 'pay', {}, async (_, flow) => {
      for (const name of names) await flow.step(name, run)
    }),
}

describe.each(Object.entries(kinds))('a %s under a lock, while the node stops,', (_, define) => {
  function setUp(node, stepMs) {
    const pass = (ms) => sleep(node.runtime.timers, ms)
    const seen = { steps: 0 }
    const pay = define(node, () => pass(stepMs).then(() => void seen.steps++))
    return { pass, seen, pay, accounts: lock(node, 'account') }
  }

  it(
    'gets all of drainMs, also for a second run',
    withNode(async ({ node }) => {
      const { pass, seen, pay, accounts } = setUp(node, 1_200)
      await node.start()
      const paying = accounts.run('ann', () => pay.run({}).then(() => pay.run({})))
      await pass(2_600)
      await Promise.all([paying, node.stop()])
      expect(seen.steps).toBe(10)
    }),
  )

  it(
    'ends also if its call began after the stop',
    withNode(async ({ node }) => {
      const { pass, seen, pay, accounts } = setUp(node, 1_000)
      await node.start()
      const earlier = accounts.run('bob', () => pass(1_000))
      await pass(100)
      const stopped = node.stop()
      await pass(100)
      await Promise.all([earlier, stopped, accounts.run('ann', () => pay.run({}))])
      expect(seen.steps).toBe(5)
    }),
  )

  it(
    'lets its steps call other features, and a busy node drain',
    withNode(async ({ node }) => {
      const pass = (ms) => sleep(node.runtime.timers, ms)
      const [accounts, refused] = [lock(node, 'account'), []]
      const pay = define(node, async () => {
        await pass(200)
        await accounts.run('bank', nothing).catch((error) => refused.push(error))
      })
      await node.start()
      let isStopped = false
      const callers = names.map(async (name, at) => {
        await pass(at * 170)
        while (!isStopped) {
          const paying = at === 0 ? pay.run({}) : accounts.run(name, () => pay.run({}))
          await Promise.allSettled([paying, pass(50)])
        }
      })
      await pass(3_000)
      await node.stop().then(() => (isStopped = true))
      await Promise.all(callers)
      expect(refused).toEqual([])
    }),
  )
})
