/** The bank begins on the real build of the previous release, is upgraded under kills, and then meets all disturbances in rounds. */
import { setTimeout as sleep } from 'node:timers/promises'
import { it } from 'vitest'
import { build } from '../../jobs/disturbances/run.ts'
import {
  describeSoak,
  engineSuite,
  minutes,
  oldBuild,
  progressPrinter,
  seed,
  timeout,
} from '../../jobs/disturbances/soak/suite.ts'
import { type Random, seededRandom } from '../../jobs/disturbances/workload.ts'
import { untilEnded, whileHeld } from './disturbances.ts'
import { disturbancesOf, log, runChecked, untilConsistent, untilEachCommits } from './run.ts'
import type { Member, System } from './system.ts'
import { type Protocol, protocols } from './workload.ts'

const protocolsOfOldBuild: readonly Protocol[] = ['saga', 'tcc', '2pc']

async function upgrade(system: System, random: Random): Promise<void> {
  const { controls, start } = system
  async function replace(member: Member, held: readonly Protocol[]): Promise<void> {
    log(system, `${member.name} is replaced`)
    await whileHeld(system, random, () => system.stop(member, 'SIGKILL'), held)
    await start('coordinator')
    await untilEnded(system)
  }
  const { version } = controls
  Object.assign(controls, { build: oldBuild(), version: 1 })
  const [first, last] = [await start('coordinator'), await start('coordinator')]
  Object.assign(controls, { build, version })
  await Promise.all([start('east'), start('west')])
  await replace(first, protocolsOfOldBuild)
  // Transactions between services begin, and lose their coordinator while only the previous release is left.
  controls.coordinator = -1
  await replace(system.inRole('coordinator')[1] as Member, protocols)
  controls.coordinator = 0
  await replace(last, protocolsOfOldBuild)
}

/** Light load on one protocol after the other, which keeps the soak's average CPU time low. */
async function rest(system: System): Promise<void> {
  system.controls.slowdown = 25
  for (const protocol of protocols) {
    system.controls.loaded = [protocol]
    await sleep(7_000)
  }
  Object.assign(system.controls, { loaded: [], slowdown: 1 })
  await untilEnded(system)
}

async function soak(system: System): Promise<void> {
  const print = progressPrinter('of transactions')
  print(`output in ${system.deployed.folder}`)
  // Beside other soaks a shorter lease can be lost so often that a saga is parked for an operator.
  system.controls.ttlMs = 10_000
  await upgrade(system, seededRandom(seed, 'upgrade'))
  const endMs = Date.now() + minutes * 60_000
  for (let round = 1, count = 0; Date.now() < endMs; round++) {
    for (const disturb of disturbancesOf(seed, round)) {
      if (Date.now() >= endMs) break
      await disturb(system)
      await untilConsistent(system)
      print(`consistent after ${++count} disturbances and ${system.outcomes.size} transfers`)
      await rest(system)
    }
    await untilEachCommits(system)
  }
}

describeSoak(() => {
  engineSuite(['postgres', 'mariadb'], 'transactions between services', () => {
    it('conserve money through an upgrade and all disturbances', { timeout }, async ({
      expect,
    }) => {
      expect(await runChecked('mariadb', seed, soak)).toEqual({})
    })
  })
})
