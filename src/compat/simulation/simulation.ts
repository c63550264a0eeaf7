/**
 * `holdfast/simulation` of 0.1: the current simulator, whose worlds also have `node`.
 */
import type { Runtime } from '../../runtime/runtime.ts'
import { inVirtualTimeOn as currentInVirtualTimeOn } from '../../testing/simulator/in-virtual-time.ts'
import { simulateOn as currentSimulateOn } from '../../testing/simulator/simulate.ts'
import type { Platform } from '../../testing/simulator/simulation-context.ts'
import type {
  World as CurrentWorld,
  SimulateOptions,
  SimulationReport,
} from '../../testing/simulator/world.ts'
import { type WorldNodeOf01, worldNode } from './world.ts'

/** @deprecated Use `World` of `holdfast/testing`. */
export interface World extends CurrentWorld {
  readonly node: WorldNodeOf01
}

/** @deprecated Use `Scenario` of `holdfast/testing`. */
export type Scenario = (world: World) => void | Promise<void>

export const formerWorld = (world: CurrentWorld): World => ({ ...world, node: worldNode(world) })

/** @deprecated Use `simulateOn` of `holdfast/testing/simulator`. */
export async function simulateOn(
  platform: Platform,
  options: SimulateOptions,
  scenario: Scenario,
): Promise<SimulationReport> {
  return currentSimulateOn(platform, options, (world) => scenario(formerWorld(world)))
}

/** @deprecated Use `inVirtualTimeOn` of `holdfast/testing/simulator`. */
export function inVirtualTimeOn<Value>(
  simulate: (options: SimulateOptions, scenario: Scenario) => Promise<SimulationReport>,
  body: (world: World, runtime: Runtime) => Promise<Value>,
  options: SimulateOptions = {},
): Promise<Value> {
  const run: Parameters<typeof currentInVirtualTimeOn>[0] = simulate
  return currentInVirtualTimeOn(run, (world, runtime) => body(formerWorld(world), runtime), options)
}
