import { expect, it } from 'vitest'
import { agent, type WorkloadOptions, workload } from '../../../../src/api/compute.ts'
import { noAgent } from '../../../../src/features/workloads/workload/capacity.ts'
import { leaseName } from '../../../../src/features/workloads/workload/controller.ts'
import {
  type AgentReport,
  openWorkloadRecords,
  type Plan,
  planAddress,
} from '../../../../src/features/workloads/workload/records.ts'
import {
  isAllowed,
  toSpecification,
} from '../../../../src/features/workloads/workload/specification.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { withAgents } from '../../../scenarios/workload/fixture.sim.ts'

const needs = { cpu: 1 }

it(
  'spreads copies, keeps a scaled number over a restart, and drains what is removed',
  withAgents(async ({ node, another, addAgent, running, started, pass }) => {
    await addAgent('a')
    await addAgent('b')
    const options = { command: ['web'], copies: 4, needs }
    const web = workload(node, 'web', options)
    await node.start()
    await pass(2_000)
    expect(running()).toEqual(['a:web', 'a:web', 'b:web', 'b:web'])
    await web.scale(2)
    await node.stop()
    const next = another()
    const again = workload(next, 'web', options)
    await next.start()
    await pass(2_000)
    expect(running()).toEqual(['a:web', 'b:web'])
    expect(started).toHaveLength(4)
    await again.remove()
    await pass(2_000)
    expect(running()).toEqual([])
    expect(await again.status()).toMatchObject({ wanted: 0, copies: [] })
  }),
)

it(
  'a workload that fits nowhere says why for each agent, and the rest goes on',
  withAgents(async ({ node, addAgent, running, heard, pass }) => {
    const labels = { disk: 'ssd' }
    const big = workload(node, 'big', {
      command: ['big'],
      copies: 1,
      needs: { memoryMb: 8_000, labels },
    })
    workload(node, 'small', { command: ['small'], copies: 10, needs: { cpu: 0.1 } })
    await node.start()
    expect((await big.status()).waiting).toContain('no agent runs')
    await addAgent('a', { offers: { cpu: 1, labels } })
    await addAgent('b', { allow: [['big']] })
    await addAgent('c', { allow: [['other']] })
    await pass(2_000)
    const reason =
      'a has 4096 MB left, not 8000; b lacks the label disk=ssd; c does not allow the command'
    expect((await big.status()).waiting).toBe(reason)
    expect(heard('placementDelayed').filter((one) => one.reason === reason)).toHaveLength(1)
    expect(heard('placementDelayed').map((one) => one.reason)).not.toContain(noAgent)
    expect(running()).toHaveLength(10)
    await addAgent('d', { offers: { memoryMb: 8_000, labels } })
    await pass(2_000)
    expect(await big.status()).toMatchObject({ ready: 1, waiting: undefined })
  }),
)

it(
  'JS-6: a higher priority preempts the lowest, no more than it must, and waits for their drain',
  withAgents(async ({ node, addAgent, behave, running, pass }) => {
    behave(() => ({ terminated() {} }))
    await addAgent('a')
    workload(node, 'low', { command: ['low'], copies: 3, needs, priority: -1, drainMs: 4_000 })
    workload(node, 'mid', { command: ['mid'], copies: 1, needs })
    await node.start()
    await pass(2_000)
    workload(node, 'top', { command: ['top'], copies: 1, needs: { cpu: 2 }, priority: 1 })
    await pass(3_000)
    expect(running()).toEqual(['a:low', 'a:low', 'a:low', 'a:mid'])
    await pass(8_000)
    expect(running()).toEqual(['a:low', 'a:mid', 'a:top'])
  }),
)

it.for([
  { how: 'with room', cpu: 4, fence: false, range: [3, 4] },
  { how: 'without room', cpu: 3, fence: false, range: [2, 3] },
  { how: 'with a fence', cpu: 4, fence: true, range: [2, 3] },
])(
  'a new definition replaces copies one by one $how, and a bad one stalls',
  ({ cpu, fence, range }) =>
    withAgents(async ({ another, node, addAgent, behave, running, pass }) => {
      const counts: number[] = []
      behave(({ program, exit }) => {
        if (program.command[0] === 'broken') node.runtime.timers.schedule(50, () => exit('exit 1'))
        counts.push(running().length + 1)
        return { ended: () => void counts.push(running().length - 1) }
      })
      async function deploy(word: string, more: Partial<WorkloadOptions> = {}): Promise<number> {
        const own = another()
        workload(own, 'web', { command: [word], copies: 3, needs, fence, steadyMs: 1_000, ...more })
        await own.start()
        await pass(9_000)
        return running().filter((one) => one === 'a:old').length
      }
      await addAgent('a', { offers: { cpu } })
      await deploy('old')
      counts.length = 0
      expect(await deploy('huge', { needs: { cpu: 9 } })).toBe(3)
      expect(await deploy('broken')).toBe(range[0])
      await deploy('new')
      expect(running()).toEqual(['a:new', 'a:new', 'a:new'])
      expect([Math.min(...counts), Math.max(...counts)]).toEqual(range)
    })(),
)

it(
  'an agent that stops hands its copies over without waiting for its lease',
  withAgents(async ({ node, addAgent, running, pass }) => {
    const first = await addAgent('a')
    workload(node, 'web', { command: ['web'], copies: 1, fence: true })
    await node.start()
    await pass(500)
    await addAgent('b')
    await first.stop()
    await pass(2_000)
    expect(running()).toEqual(['b:web'])
  }),
)

it(
  'an agent whose name another process has taken still ends the copies that leave the plan',
  withAgents(async ({ node, addAgent, running, pass }) => {
    await addAgent('a', { ttlMs: 2_000 })
    const web = workload(node, 'web', { command: ['web'], copies: 1 })
    await node.start()
    await pass(500)
    const [leases, name] = [await node.port('leases'), leaseName('agent', 'a')]
    await leases.inspection?.evict(name)
    await leases.acquire({ name, ttlMs: 60_000, attemptId: 'standby' })
    await pass(2_000)
    expect(running()).toEqual(['a:web'])
    await web.remove()
    await pass(1_000)
    expect(running()).toEqual([])
  }),
)

it(
  'the copies of the last agent do not count when it is dead, though no scheduler is left to say so',
  withAgents(async ({ node, addAgent, pass }) => {
    const last = await addAgent('a')
    const web = workload(node, 'web', { command: ['web'], copies: 2 })
    await node.start()
    await pass(2_000)
    const records = openWorkloadRecords(await node.port('records'))
    const address = { space: 'workload-agent', key: 'a' } as const
    const [plan, report] = [await records.plan(), await records.get(address.space, address.key)]
    await last.stop()
    // What a kill leaves behind when its leases have run out.
    await records.put(planAddress, await records.plan(), plan?.value as Plan)
    expect(await records.put(address, undefined, report?.value as AgentReport)).toBe(true)
    expect(await web.status()).toMatchObject({ ready: 0, copies: [], waiting: noAgent })
  }),
)

it(
  'an agent runs nothing from a forged plan that it does not allow',
  withAgents(async ({ node, addAgent, running, heard, pass }) => {
    await addAgent('a', { allow: [['web']] })
    const web = workload(node, 'web', { command: ['web'], copies: 2 })
    await node.start()
    await pass(2_000)
    const records = openWorkloadRecords(await node.port('records'))
    const stored = await records.plan()
    const plan = stored?.value as Plan
    const good = toSpecification('', { command: ['web'] })
    const specifications = {
      0: { ...good, command: ['web', '--eval=evil'] },
      1: { ...good, health: { path: '@169.254.169.254/', everyMs: 100, startMs: 0 } },
    }
    const copies = plan.copies.map((copy, index) => ({
      ...copy,
      id: `forged-${index}`,
      revision: `${index}`,
    }))
    await records.put(planAddress, stored, { ...plan, copies, specifications })
    await pass(16_000)
    expect(heard('copyRefused').map(({ reason }) => reason)).toEqual([
      'its command is not allowed',
      expect.stringContaining('health.path of the copy "forged-1"'),
    ])
    expect(running()).toEqual(['a:web', 'a:web'])
    expect((await web.status()).ready).toBe(2)
  }),
)

it('allow compares whole words, and only a last star is open', () => {
  const allow = [
    ['node', 'a.js'],
    ['node', 'b.js', '*'],
    ['*', 'c.js'],
  ]
  const lines = [
    'node a.js',
    'node b.js',
    'node b.js 1 2',
    'node',
    'node a.js 1',
    'node b.json',
    'node -e b.js',
    'sh c.js',
  ]
  expect(lines.filter((line) => isAllowed(allow, line.split(' ')))).toEqual(lines.slice(0, 3))
})

it(
  'an agent names a runtime that has no child processes',
  withNode(async ({ node }) => {
    agent(node, 'a', { allow: [['web']] })
    await expect(node.start()).rejects.toMatchObject({ code: 'capability-missing' })
  }),
)
