/** One soak: the upgrade, and then rounds of all disturbances. Recent history is checked after each, and all of it at the end. */
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { inspect } from 'node:util'
import { check } from '../checker.ts'
import { type Disturbances, disturbances } from '../disturbances.ts'
import type { Disturbance } from '../history.ts'
import { within } from '../processes.ts'
import { build, chosenDisturbances, disturbOnce } from '../run.ts'
import { startSystem } from '../system.ts'
import { seededRandom } from '../workload.ts'
import { codeDeploy, failover, upgrade } from './disturbances.ts'
import { type SoakEngine, startReplicated } from './replicated.ts'
import { effectRules, growthRules } from './rules.ts'
import { sample } from './samples.ts'
import { progressPrinter } from './suite.ts'
import { summary } from './summary.ts'

export interface SoakOptions {
  readonly engine: SoakEngine
  readonly seed: number
  /** The time after the upgrade. */
  readonly minutes: number
  /** The folder of the release that runs first. */
  readonly oldBuild: string
}

/** Longer than any outage, so that an id still prevents a duplicate when a call is repeated. */
const retainMs = 60_000
/** A shorter soak is still warming up in its second third. */
const growthMinutesMin = 30

/** The proxies of all soaks share this event loop, so checking a long history while one of them runs would be an outage. */
const running = new Set<SoakEngine>()

/** @returns `{}` if all is well. Otherwise the violations, and the folder with the history and the processes' output. */
export async function soak({ engine, seed, minutes, oldBuild }: SoakOptions): Promise<object> {
  const repeated: Disturbances = {
    ...disturbances,
    failover: (scene) => failover(scene, server),
    'code-deploy': codeDeploy,
  }
  const all: Disturbances = { ...repeated, upgrade: (scene) => upgrade(scene, build) }
  const kinds = chosenDisturbances(engine, repeated)
  const server = await startReplicated(engine)
  await using system = await startSystem({
    build: oldBuild,
    engine,
    seed,
    server,
    retainMs,
    revision: 1,
    hasOwnSession: true,
  })
  const { history, deployment } = system
  const print = progressPrinter(`on ${engine}`)
  const stalls = monitorEventLoopDelay({ resolution: 100 })
  const printed = new Set<string>()
  const starts: number[] = []

  async function disturb(kind: Disturbance, round: number): Promise<void> {
    starts.push(history.read().length)
    await disturbOnce(system, all, kind, seed, round)
    await sample(system, engine, server.primaryPort())
    const recent = system.settledHistory(starts.at(-2) ?? 0)
    for (const [rule, examples] of Object.entries(check(recent, effectRules))) {
      for (const violation of examples.map((example) => `"${rule}": ${example}`)) {
        if (!printed.has(violation)) print(`violation after ${kind} of ${violation}`)
        printed.add(violation)
      }
    }
  }

  let abortedBy: unknown
  running.add(engine)
  stalls.enable()
  try {
    print(`seed ${seed}, history in ${deployment.folder}`)
    await disturb('upgrade', 0)
    const endMs = Date.now() + minutes * 60_000
    for (let round = 1; Date.now() < endMs; round++) {
      print(`round ${round}`)
      for (const kind of seededRandom(seed, `round ${round}`).shuffled(kinds)) {
        if (Date.now() < endMs) await disturb(kind, round)
      }
    }
  } catch (error) {
    abortedBy = error
  }
  await system.finish().catch((error) => {
    abortedBy ??= error
  })
  stalls.disable()
  running.delete(engine)
  await within(600_000, () => running.size === 0)
  const checksGrowth = minutes >= growthMinutesMin && abortedBy === undefined
  const violations = check(history.read(), { ...effectRules, ...(checksGrowth && growthRules) })
  print(
    [
      abortedBy === undefined ? 'summary' : `aborted by ${inspect(abortedBy)}`,
      ...summary(history.read()),
      `longest stall of the test process: ${Math.round(stalls.max / 1e6)} ms`,
      `growth: ${checksGrowth ? 'checked' : `not checked, which takes ${growthMinutesMin} minutes`}`,
      `rules broken: ${Object.keys(violations).join('; ') || 'none'}`,
    ].join('\n  '),
  )
  const report = { ...violations, ...(abortedBy !== undefined && { abortedBy }) }
  if (Object.keys(report).length === 0) return {}
  deployment.keepFolder()
  return { ...report, folder: deployment.folder }
}
