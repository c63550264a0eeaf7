/**
 * The simulator on Node, with a real in-memory SQLite. Microtasks are drained between events.
 */

import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fileMode } from '../../../core/runtime/disk.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { inVirtualTimeOn } from '../in-virtual-time.ts'
import { type Scenario, simulateOn } from '../simulate.ts'
import type { SimulateOptions, SimulationFailure, SimulationReport, World } from '../world.ts'
import { nodePlatform } from './platform.ts'

export { patched } from './patched.ts'

/**
 * Runs the scenario once per seed, each time in a new simulation. Failures are returned in the report, not thrown.
 * @throws {InvalidArgumentError} an option is out of range.
 * @throws {ConfigurationError} the scenario uses SQL, and no SQLite library is available.
 */
export async function simulate(
  options: SimulateOptions,
  scenario: Scenario,
): Promise<SimulationReport> {
  const report = await simulateOn(nodePlatform(), options, scenario)
  const { timelineFolder } = options
  if (timelineFolder === undefined) return report
  const failures = await Promise.all(
    report.failures.map((failure) => saveTimeline(failure, timelineFolder)),
  )
  return { ...report, failures }
}

async function saveTimeline(
  failure: SimulationFailure,
  folder: string,
): Promise<SimulationFailure> {
  if (failure.timeline === undefined) return failure
  const timelineFile = join(folder, `${failure.seed}.html`)
  await writeFile(timelineFile, (await failure.timeline()).html(), { mode: fileMode })
  return { ...failure, timelineFile }
}

/**
 * A unit test in virtual time: one machine, one process, no faults. Returns what `body` returns.
 * @throws whatever `body` throws.
 */
export function inVirtualTime<Value>(
  body: (world: World, runtime: Runtime) => Promise<Value>,
  options: SimulateOptions = {},
): Promise<Value> {
  return inVirtualTimeOn(simulate, body, options)
}
