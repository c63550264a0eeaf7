/**
 * A test fixture: agents with modelled processes, in virtual time on one store.
 */
import { type AgentOptions, agent } from '../../../src/api/compute.ts'
import type { Fields } from '../../../src/api/observability.ts'
import { sleep } from '../../../src/api/runtime.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { eventRecorder } from '../../../src/testing/event-recorder.ts'
import { withNode } from '../../../src/testing/with-node.ts'
import {
  type Behaviour,
  type ModelledProcess,
  type ProcessModel,
  processModel,
} from './process-model.sim.ts'

export interface AgentFixture {
  readonly node: HoldfastNode
  /** Every process that was started. */
  readonly started: readonly ModelledProcess[]
  /** Says how processes behave from now on. */
  behave(launch: (process: ModelledProcess, ageMs: () => number) => Behaviour): void
  addAgent(name: string, options?: Partial<AgentOptions>): Promise<HoldfastNode>
  another(): HoldfastNode
  /** `machine:command` of each living process, sorted. */
  running(): string[]
  heard(event: string): Fields[]
  pass(durationMs: number): Promise<void>
}

export function withAgents(body: (fixture: AgentFixture) => Promise<void>): () => Promise<void> {
  return withNode(async (base) => {
    const { runtime } = base.node
    const { events, observer } = eventRecorder()
    const nodes: HoldfastNode[] = []
    const models: ProcessModel[] = []
    const started: ModelledProcess[] = []
    let launch: Parameters<AgentFixture['behave']>[0] = () => ({})
    function another(own = runtime): HoldfastNode {
      const node = base.another({ runtime: own, observe: [observer] })
      nodes.push(node)
      return node
    }
    await body({
      node: another(),
      another,
      started,
      behave(given) {
        launch = given
      },
      async addAgent(name, options) {
        const model = processModel(runtime, name, (process) => {
          const bornMs = base.world.nowMs()
          started.push(process)
          return launch(process, () => base.world.nowMs() - bornMs)
        })
        models.push(model)
        const node = another(model.runtime)
        agent(node, name, { allow: [['*']], ...options })
        await node.start()
        await sleep(runtime.timers, 100)
        return node
      },
      running: () =>
        models
          .flatMap(({ alive }) => [...alive.keys()])
          .map(({ machine, program }) => `${machine}:${program.command.join(' ')}`)
          .sort(),
      heard: (event) => events.filter(({ name }) => name === event),
      pass: (durationMs) => sleep(runtime.timers, durationMs),
    })
    await Promise.all(nodes.map((node) => node.stop()))
  })
}
