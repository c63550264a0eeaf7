import * as coordination from 'holdfast/coordination'
import * as data from 'holdfast/data'
import * as cluster from 'holdfast/drivers/cluster'
import { inVirtualTime } from 'holdfast/testing'
import * as transactions from 'holdfast/transactions'
import { it } from 'vitest'
import { sleep } from '../../src/core/runtime/sleep.ts'
import { seedBudget } from '../scenarios/seed-budget.sim.ts'
import { features, startProgram } from './features.mjs'
import { rollingDeploy } from './rolling-deploy.mjs'

const api = { ...coordination, ...data, ...cluster, ...transactions }

async function simulated(feature: string, options = {}) {
  for (let firstSeed = 1; firstSeed <= seedBudget({ short: 1, long: 5 }); firstSeed++) {
    await inVirtualTime(
      (world, shared) => {
        let port = 4_100
        const platform = {
          sleep: (ms) => sleep(shared.timers, ms),
          address: () => `127.0.0.1:${port++}`,
          async start({ name, generation, addresses }) {
            const identity = { ...shared.identity, incarnation: shared.random.id('life') }
            const runtime = { ...shared, identity }
            const context = { api, name, addresses, runtime, folder: `/${name}-${generation}` }
            const program = await startProgram(feature, context, (more) =>
              world.node(runtime, { process: name, ...more }),
            )
            return { call: async (command, ...given) => program[command](...given) }
          },
        }
        return rollingDeploy(platform, feature, options)
      },
      { firstSeed },
    )
  }
}

it.each(Object.keys(features))('a rolling deploy loses nothing: %s', (feature) =>
  simulated(feature),
)

it.each(['gossip with overlapping names', 'hash table with overlapping names'])(
  'a single process hands over to its successor: %s',
  (feature) => simulated(feature, { size: 1 }),
)
