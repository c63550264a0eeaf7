/**
 * `world.node(name, main)` of 0.1.
 */
import type { Runtime } from '../../runtime/runtime.ts'
import type { History } from '../../testing/simulator/timeline/history.ts'
import type { Process, World as SimulatedWorld } from '../../testing/simulator/world.ts'

/** @deprecated Use `world.history()`. */
export interface NodeRuntime extends Runtime {
  readonly history: History
}

/** @deprecated Use `WorldProcessOptions`. */
export interface NodeOptions {
  /** Shrinking may try the scenario without it. Default `false`. */
  readonly optional?: boolean
}

export interface WorldNodeOf01 {
  /** @deprecated Use `world.process(name, main)`. */
  // biome-ignore lint/style/useShorthandFunctionType: editors read the tag from a call signature
  (name: string, main: (runtime: NodeRuntime) => Promise<void>, options?: NodeOptions): Process
}

/** A program on its own machine. It is restarted after a fault until it has ended, and the run waits for it. */
export function worldNode(world: SimulatedWorld): WorldNodeOf01 {
  return (name, main, { optional = false } = {}) =>
    world
      .machine(name)
      .process('node', (runtime) => main({ ...runtime, history: world.history() }), {
        awaited: true,
        mayThrow: 'misfortune',
        optional,
      })
}
