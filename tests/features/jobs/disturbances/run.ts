/** One run: every disturbance `rounds` times, in a seeded order, and then the checker. */
import { resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { check } from './checker.ts'
import { type Disturbances, disturbances } from './disturbances.ts'
import type { Disturbance } from './history.ts'
import type { Engine } from './servers.ts'
import { type System, startSystem } from './system.ts'
import { seededRandom } from './workload.ts'

export const engines: readonly Engine[] = ['postgres', 'mysql', 'redis']

/** Redis has neither transactions that stay open, nor constraints on values. */
const needSql: readonly Disturbance[] = ['user-transactions', 'refused-values']

export const build = resolve(
  process.env.HOLDFAST_BUILD ?? fileURLToPath(new URL('../../../..', import.meta.url)),
)

export function chosenDisturbances(engine: Engine, all: Disturbances): Disturbance[] {
  const known = Object.keys(all)
  const chosen = process.env.HOLDFAST_DISTURBANCES?.split(',') ?? known
  const unknown = chosen.find((kind) => !known.includes(kind))
  if (unknown !== undefined) throw new Error(`"${unknown}" is none of ${known.join(', ')}`)
  return (chosen as Disturbance[]).filter((kind) => engine !== 'redis' || !needSql.includes(kind))
}

/** Throws if the system does not recover. */
export async function disturbOnce(
  system: System,
  all: Disturbances,
  kind: Disturbance,
  seed: number,
  round: number,
): Promise<void> {
  const { history, deployment } = system
  const gate = `${kind}-${round}`
  const random = seededRandom(seed, gate)
  await sleep(random.between(0, 1_000))
  await all[kind]?.({
    system,
    random,
    gate,
    async disturb(action) {
      history.record({ type: 'disturbed', kind })
      await action()
      history.record({ type: 'lifted', kind })
      deployment.open(gate)
    },
  })
  const hasRecovered = await system.settle()
  history.record({ type: 'recovered', kind })
  if (!hasRecovered) throw new Error(`no recovery from ${kind}`)
}

/** @returns `{}` if all is well. Otherwise the violations, and the folder with the history and the processes' output. */
export async function run(engine: Engine, seed: number, rounds: number): Promise<object> {
  const kinds = chosenDisturbances(engine, disturbances)
  await using system = await startSystem({ build, engine, seed })
  let abortedBy: unknown
  try {
    for (let round = 1; round <= rounds; round++) {
      for (const kind of seededRandom(seed, `round ${round}`).shuffled(kinds)) {
        await disturbOnce(system, disturbances, kind, seed, round)
      }
    }
  } catch (error) {
    abortedBy = error
  }
  await system.finish().catch((error) => {
    abortedBy ??= error
  })
  const report = { ...check(system.history.read()), ...(abortedBy !== undefined && { abortedBy }) }
  if (Object.keys(report).length === 0) return {}
  system.deployment.keepFolder()
  return { ...report, folder: system.deployment.folder }
}
