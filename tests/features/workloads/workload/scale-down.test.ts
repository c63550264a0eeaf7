import { expect, it } from 'vitest'
import { workload } from '../../../../src/api/compute.ts'
import { type AgentFixture, withAgents } from '../../../scenarios/workload/fixture.sim.ts'
import type { ModelledProcess } from '../../../scenarios/workload/process-model.sim.ts'

/** Reports for one node in the process, as `reportWork` does, until `count` returns nothing. */
async function report(
  { node }: AgentFixture,
  { program }: ModelledProcess,
  count: () => string | undefined,
) {
  const { network, timers } = node.runtime
  const socket = await network.bind('127.0.0.1:0', () => {})
  function send(): void {
    const text = count()
    if (text === undefined) return
    socket.send(
      `127.0.0.1:${program.environment.HOLDFAST_AGENT_PORT}`,
      new TextEncoder().encode(text),
    )
    timers.schedule(500, send, { background: true })
  }
  send()
}

it(
  'scaling down stops idle copies first, even if the busy ones share an agent, and then the least busy',
  withAgents(async (fixture) => {
    const { node, addAgent, started, running, pass } = fixture
    await addAgent('a')
    await addAgent('b')
    const web = workload(node, 'web', { command: ['web'], copies: 4 })
    await node.start()
    await pass(2_000)
    const counts = { a: ['0', '0'], b: ['1', '5'] }
    for (const process of started) {
      const count = counts[process.machine].shift()
      await report(fixture, process, () => count)
    }
    await pass(2_000)
    await web.scale(2)
    await pass(2_000)
    expect(running()).toEqual(['b:web', 'b:web'])
    await web.scale(1)
    await pass(2_000)
    expect((await web.status()).copies).toMatchObject([{ inFlight: 5 }])
  }),
)

it(
  'the work of a copy is the sum of its nodes, without those that have ended or send nonsense',
  withAgents(async (fixture) => {
    const { node, addAgent, started, pass } = fixture
    await addAgent('a')
    const web = workload(node, 'web', { command: ['web'], copies: 1 })
    await node.start()
    const inFlight = () => pass(6_000).then(async () => (await web.status()).copies[0].inFlight)
    expect(await inFlight()).toBeUndefined()
    const counts = ['2', '3', '-1e9']
    for (const index of counts.keys()) await report(fixture, started[0], () => counts[index])
    expect(await inFlight()).toBe(5)
    counts.length = 1
    expect(await inFlight()).toBe(2)
  }),
)
