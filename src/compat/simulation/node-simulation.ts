/**
 * `holdfast/simulation/node` of 0.1.
 */
import type { Runtime } from '../../runtime/runtime.ts'
import { simulate as currentSimulate } from '../../testing/simulator/node/index.ts'
import type { SimulateOptions, SimulationReport } from '../../testing/simulator/world.ts'
import { formerWorld, inVirtualTimeOn, type Scenario, type World } from './simulation.ts'

/** @deprecated Use `simulate` of `holdfast/testing`. */
export function simulate(options: SimulateOptions, scenario: Scenario): Promise<SimulationReport> {
  return currentSimulate(options, (world) => scenario(formerWorld(world)))
}

/** @deprecated Use `inVirtualTime` of `holdfast/testing`. */
export function inVirtualTime<Value>(
  body: (world: World, runtime: Runtime) => Promise<Value>,
  options?: SimulateOptions,
): Promise<Value> {
  return inVirtualTimeOn(simulate, body, options)
}
