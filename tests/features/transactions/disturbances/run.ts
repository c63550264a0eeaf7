/** One run: every disturbance `rounds` times, in a seeded order, and then the checker. */
import { appendFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { ofType } from '../../jobs/disturbances/history.ts'
import { seededRandom } from '../../jobs/disturbances/workload.ts'
import { check } from './checker.ts'
import { startDatabases, type WestEngine } from './databases.ts'
import { disturbances, untilEnded } from './disturbances.ts'
import { type System, startSystem, untilNone } from './system.ts'
import { protocols } from './workload.ts'

/** Any rollback is legal, so this is what shows that the system works. */
export function untilEachCommits({ loadUntilNone, outcomes }: System): Promise<void> {
  const earlier = outcomes.size
  return loadUntilNone('no commit', () => {
    const committed = [...outcomes.values()]
      .slice(earlier)
      .filter(({ told }) => told[0] === 'committed')
    return protocols.filter((name) => !committed.some(({ transfer }) => transfer.protocol === name))
  })
}

/** The disturbances of one round, in its order. */
export function* disturbancesOf(seed: number, round: number) {
  const kinds = process.env.HOLDFAST_DISTURBANCES?.split(',') ?? Object.keys(disturbances)
  for (const kind of seededRandom(seed, `round ${round}`).shuffled(kinds)) {
    const disturb = disturbances[kind]
    if (disturb === undefined) throw new Error(`"${kind}" is no disturbance`)
    yield async (system: System) => {
      log(system, `${kind} begins`)
      await disturb(system, seededRandom(seed, `${kind} ${round}`))
      log(system, `${kind} is lifted`)
      await untilEnded(system)
    }
  }
}

export function log({ deployed, outcomes }: System, line: string): void {
  appendFileSync(
    join(deployed.folder, 'test.log'),
    `${new Date().toISOString()} ${line}, after ${outcomes.size} transfers\n`,
  )
}

/** Stops the load, and waits until the checker is satisfied: a message whose sender got `unknown` may still be on its way. */
export function untilConsistent(system: System): Promise<void> {
  Object.assign(system.controls, { loaded: [], intercept: undefined })
  log(system, 'the load stops')
  return untilNone('violations', async () => [
    ...system.inFlight().map(({ id }) => `${id} has not ended`),
    ...check([...system.outcomes.values()], await system.databases.readBooks()),
  ])
}

/** @returns `{}` if all is well. Otherwise the failures, and the folder with the processes' output. */
export async function runChecked(
  westEngine: WestEngine,
  seed: number,
  script: (system: System) => Promise<void>,
): Promise<object> {
  await using databases = await startDatabases(westEngine)
  await using system = await startSystem(databases, seed)
  const { deployed, outcomes } = system
  const { folder } = deployed
  const failures: unknown[] = []
  await script(system).catch((error) => failures.push(error))
  await untilConsistent(system).catch((error) => failures.push(error))
  failures.push(...ofType(deployed.history.read(), 'exited').filter(({ how }) => how === 'failed'))
  if (failures.length === 0) return {}
  writeFileSync(join(folder, 'outcomes.json'), JSON.stringify([...outcomes.values()]))
  deployed.keepFolder()
  return { failures, folder }
}

export const run = (westEngine: WestEngine, seed: number, rounds: number): Promise<object> =>
  runChecked(westEngine, seed, async (system) => {
    await Promise.all((['coordinator', 'coordinator', 'east', 'west'] as const).map(system.start))
    for (let round = 1; round <= rounds; round++) {
      for (const disturb of disturbancesOf(seed, round)) await disturb(system)
      await untilEachCommits(system)
    }
  })
