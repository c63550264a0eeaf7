import { afterAll, describe, it, vi } from 'vitest'
import { engineAvailable, engineSuiteWith } from '../../../src/api/testing/engines.ts'
import { Violation } from './checks.ts'
import { plan, probes, type Rule, titleOf } from './plan.ts'
import { Scene } from './scene.ts'
import { isBroker, newDatabase, serverNames, serverUrl, stopServers } from './servers.ts'
import { inSimulatedScene } from './simulated-scene.ts'

/** Declares a test for each case and probe. `rest` is the engines that CI leaves out. */
export function runRules(rules: readonly Rule[], { concurrency, part = 'ci' }) {
  vi.setConfig({ maxConcurrency: concurrency })
  afterAll(stopServers)
  describe.concurrent('contract', () => {
    for (const probe of probes) {
      for (const one of rules.flatMap((rule) => plan(rule, probe))) {
        if (one.exempt || one.isSimulated || one.isInCi !== (part === 'ci')) continue
        const test = () => judge(one, runOnServer(probe, one))
        if (isBroker(one.engine)) {
          engineSuiteWith(describe)(one.engine, 'broker', () => it(titleOfCase(probe, one), test))
          continue
        }
        // Where engines are demanded, as in CI, a missing one fails.
        const isMissing =
          !process.env.HOLDFAST_TEST_ENGINES && !engineAvailable(serverNames[one.engine]).available
        it.skipIf(isMissing)(titleOfCase(probe, one), test)
      }
    }
  })
}

/** Declares a test for each case in virtual time. */
export function simulateRules(rules: readonly Rule[]) {
  for (const probe of probes) {
    for (const one of rules.flatMap((rule) => plan(rule, probe))) {
      if (one.exempt || !one.isSimulated) continue
      it(titleOfCase(probe, one), () => judge(one, inSimulatedScene(probe, one.run)))
    }
  }
}

const titleOfCase = (probe, { id, engine, failing }) =>
  `${titleOf(probe)}: ${id}@${engine}${failing ? ' is expected to fail' : ''}`

async function runOnServer(probe, { engine, ownDatabase, run }) {
  const url = await (ownDatabase || probe.ownDatabase ? newDatabase : serverUrl)(engine)
  const scene = new Scene(probe, engine, url)
  try {
    await run(scene)
  } finally {
    await scene.close()
  }
}

async function judge({ failing }, running: Promise<void>) {
  try {
    await running
  } catch (error) {
    if (failing && error instanceof Violation) return
    throw error
  }
  if (failing) throw new Error(`this passes now, so remove it from "failing": ${failing}`)
}
