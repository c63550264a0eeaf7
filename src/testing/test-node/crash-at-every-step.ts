/**
 * `crashAtEveryStep()`: one run without a crash finds the crash points, and one run for each of them follows.
 */

import { requireFunction, requireObject, requireOptions } from '../../core/options/arguments.ts'
import { loadLazyModules } from '../../core/runtime/lazy-module.ts'
import { Trial } from './crash-test/trial.ts'
import { resolveStartMs } from './test-node.ts'
import type { CrashOptions, CrashReport, CrashScenario } from './types.ts'

type ScenarioFactory<App, Result> = () =>
  | CrashScenario<App, Result>
  | Promise<CrashScenario<App, Result>>

/**
 * Runs a scenario once for each point at which its process can die: before and after each handler, step and compensation.
 * Each time it restarts the process on the same store, lets all work finish in virtual time, and calls `check`.
 * With `redefine`, it restarts with that code, and also tries a graceful deploy wherever a workflow run waits.
 * Further runs lose, delay and duplicate each request to a `remoteBranch`.
 *
 * @throws {CrashTestError} `run` or `check` has failed, work ended parked, a workflow function read the real clock or real
 * randomness, or the scenario ran no handler or does not end.
 * @example
 * await crashAtEveryStep(() => {
 *   const charges = new Set<string>()
 *   return {
 *     define(node) {
 *       const payments = queue<number>(node, 'payments')
 *       payments.consume((_cents, { id }) => void charges.add(id), { concurrency: 1 })
 *       return payments
 *     },
 *     run: (payments) => payments.send(500, { id: 'order-1' }),
 *     check: () => charges.size === 1,
 *   }
 * })
 */
export async function crashAtEveryStep<App, Result>(
  scenario: ScenarioFactory<App, Result>,
  options: CrashOptions = {},
): Promise<CrashReport> {
  requireFunction('scenario of crashAtEveryStep()', scenario)
  requireOptions('options of crashAtEveryStep()', options)
  const { only, ...rest } = options
  const { now, ...nodeOptions } = rest
  const startMs = resolveStartMs('crashAtEveryStep()', rest)
  // Otherwise workers could start in another order in the first trial.
  await loadLazyModules()
  const isOnly = only !== undefined
  const runTrial = async (point?: string): Promise<readonly string[]> =>
    new Trial(await createScenario(scenario), { startMs, node: nodeOptions, point, isOnly }).run()
  const points = only === undefined ? await runTrial() : [only]
  for (const point of points) await runTrial(point)
  return { points }
}

async function createScenario<App, Result>(
  make: ScenarioFactory<App, Result>,
): Promise<CrashScenario<App, Result>> {
  const scenario = await make()
  requireObject('the result of the scenario', scenario)
  for (const name of ['define', 'run', 'check'] as const)
    requireFunction(`${name} of the scenario`, scenario[name])
  if (scenario.redefine !== undefined)
    requireFunction('redefine of the scenario', scenario.redefine)
  return scenario
}
