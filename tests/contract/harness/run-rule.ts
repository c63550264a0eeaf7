import { afterAll, describe, it, vi } from 'vitest'
import { engineAvailable } from '../../../src/api/testing/engines.ts'
import { Violation } from './checks.ts'
import { plan, probes, type Rule, titleOf } from './plan.ts'
import { Scene } from './scene.ts'
import { newDatabase, serverNames, serverUrl, stopServers } from './servers.ts'

/** Declares a test for each case and probe. `rest` is the engines that CI leaves out. */
export function runRules(rules: readonly Rule[], { concurrency, part = 'ci' }) {
  vi.setConfig({ maxConcurrency: concurrency })
  afterAll(stopServers)
  describe.concurrent('contract', () => {
    for (const probe of probes) {
      for (const one of rules.flatMap((rule) => plan(rule, probe))) {
        if (one.exempt || one.isInCi !== (part === 'ci')) continue
        const title = `${titleOf(probe)}: ${one.id}@${one.engine}${one.failing ? ' is expected to fail' : ''}`
        // Where engines are demanded, as in CI, a missing one fails.
        const isMissing =
          !process.env.HOLDFAST_TEST_ENGINES && !engineAvailable(serverNames[one.engine]).available
        it.skipIf(isMissing)(title, () => runCase(probe, one))
      }
    }
  })
}

async function runCase(probe, { engine, ownDatabase, failing, run }) {
  const url = await (ownDatabase || probe.ownDatabase ? newDatabase : serverUrl)(engine)
  const scene = new Scene(probe, engine, url)
  try {
    await run(scene)
  } catch (error) {
    if (failing && error instanceof Violation) return
    throw error
  } finally {
    await scene.close()
  }
  if (failing) throw new Error(`this passes now, so remove it from "failing": ${failing}`)
}
