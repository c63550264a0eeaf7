import { expect, it } from 'vitest'
import { supervisor, type WorkloadOptions, workload } from '../../../../src/api/compute.ts'
import { type AgentFixture, withAgents } from '../../../scenarios/workload/fixture.sim.ts'

const health = { path: '/health', everyMs: 1_000, startMs: 3_000 }

async function deploy({ another }: AgentFixture, word: string, more: Partial<WorkloadOptions>) {
  const node = another()
  const web = workload(node, 'web', { command: [word], copies: 2, ...more })
  await node.start()
  return { web, node }
}

const count = ({ running }: AgentFixture, word: string) =>
  running().filter((one) => one.endsWith(`:${word}`)).length

it(
  'a revision that never gets ready is reported, and does not spread when agents restart or the workload grows',
  withAgents(async (fixture) => {
    const { addAgent, behave, heard, pass } = fixture
    behave(({ program }) => ({
      answer: () => ({ status: program.command[0] === 'bad' ? 500 : 200 }),
    }))
    const agents = [await addAgent('a'), await addAgent('b')]
    await deploy(fixture, 'good', { health })
    await pass(2_000)
    const { web } = await deploy(fixture, 'bad', { health })
    await pass(6_000)
    expect((await web.status()).stalled).toContain('fails its health check after 3000 ms')
    await Promise.all(agents.map((one) => one.stop()))
    await addAgent('c')
    await web.scale(3)
    await pass(2_000)
    expect([count(fixture, 'good'), count(fixture, 'bad')]).toEqual([3, 1])
    expect(heard('updateStalled')).toHaveLength(1)
    await deploy(fixture, 'fixed', { health, steadyMs: 1_000 })
    await pass(5_000)
    expect(fixture.running()).toEqual(['c:fixed', 'c:fixed', 'c:fixed'])
    expect((await web.status()).stalled).toBeUndefined()
    expect(heard('updateFinished')).toHaveLength(1)
  }),
)

it.for([
  { lifetimeMs: 1_800, steadyMs: undefined, fewest: 4 },
  { lifetimeMs: 3_500, steadyMs: 1_000, fewest: 1 },
])('a revision that crashes after $lifetimeMs ms leaves the old one at its count', (given) =>
  withAgents(async (fixture) => {
    const { node, addAgent, behave, pass } = fixture
    const counts: number[] = []
    behave(({ program, exit }) => {
      if (program.command[0] === 'good')
        return { ended: () => void counts.push(count(fixture, 'good') - 1) }
      node.runtime.timers.schedule(given.lifetimeMs, () => exit('exit 1'))
      return {}
    })
    await addAgent('a')
    await deploy(fixture, 'good', { copies: 4 })
    await pass(2_000)
    const { web, node: owner } = await deploy(fixture, 'bad', {
      copies: 4,
      ...(given.steadyMs && { steadyMs: given.steadyMs }),
    })
    supervisor(owner, 'shop', { workloads: [web], restartsMax: 2, everyMs: 60_000 })
    await pass(25_000)
    expect(count(fixture, 'good')).toBe(4)
    expect(Math.min(4, ...counts)).toBeGreaterThanOrEqual(given.fewest)
    expect((await web.status()).stalled).toContain('ended (exit 1)')
  })(),
)

it(
  'restart() replaces each copy under the same command, and nothing changes a removed workload',
  withAgents(async (fixture) => {
    await fixture.addAgent('a')
    const { web } = await deploy(fixture, 'web', { steadyMs: 0 })
    await fixture.pass(2_000)
    await web.restart()
    expect((await web.status()).copies.filter(({ isOutdated }) => isOutdated)).toHaveLength(2)
    await fixture.pass(4_000)
    expect((await web.status()).copies).toMatchObject(Array(2).fill({ isOutdated: false }))
    expect(fixture.started).toHaveLength(4)
    await web.remove()
    await expect(web.scale(1)).rejects.toThrow('was removed')
    await expect(web.restart()).rejects.toThrow('was removed')
  }),
)

it(
  'a stopping agent keeps its copies until their replacements are ready, and then gives them their drainMs',
  withAgents(async (fixture) => {
    const { addAgent, behave, running, pass } = fixture
    const ended: string[] = []
    behave(({ machine }, ageMs) => ({
      answer: () => ({ status: ageMs() < 2_500 ? 503 : 200 }),
      terminated: () => void ended.push(machine),
    }))
    const first = await addAgent('a')
    const { web } = await deploy(fixture, 'web', { copies: 1, health, drainMs: 20_000 })
    await pass(4_000)
    await addAgent('b')
    const stopped = first.stop()
    await pass(2_000)
    expect(ended).toEqual([])
    await pass(3_000)
    expect(ended[0]).toBe('a')
    await pass(15_000)
    expect(running()).toEqual(['a:web', 'b:web'])
    await stopped
    expect(running()).toEqual(['b:web'])
    expect((await web.status()).ready).toBe(1)
  }),
)

it(
  'a second agent with the same name says that it stands by',
  withAgents(async ({ addAgent, heard, pass }) => {
    await addAgent('a')
    await pass(2_000)
    expect(heard('agentNameTaken')).toEqual([])
    await addAgent('a')
    await pass(2_000)
    expect(heard('agentNameTaken')).toHaveLength(1)
  }),
)

it(
  'a worker that recycles itself by exiting with 0 does not stall its update',
  withAgents(async (fixture) => {
    fixture.behave(({ exit }) => {
      fixture.node.runtime.timers.schedule(3_500, () => exit('exit 0'))
      return {}
    })
    await fixture.addAgent('a')
    await deploy(fixture, 'old', { copies: 4, steadyMs: 1_000 })
    await fixture.pass(3_000)
    await deploy(fixture, 'new', { copies: 4, steadyMs: 1_000 })
    await fixture.pass(20_000)
    expect(count(fixture, 'old')).toBe(0)
    expect(fixture.heard('updateStalled')).toEqual([])
  }),
)
