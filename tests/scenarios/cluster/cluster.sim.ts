/**
 * Three members on machines of their own, with logs on disks that tear, fill up and fail to sync, and others
 * who live by them: contenders for one name, instances in the registry with a watcher, and clients that
 * write records. Members and the others are killed, paused, cut off; leaders are changed by hand; snapshots
 * are taken every few dozen entries.
 *
 *   exclusion, order, identity, fence   the checker of leases, by the world's clock
 *   ghost, order, news                  the checker of the registry
 *   record                              every record and counter is linearizable
 *   agreement                           in the end all members hold the same state, to the letter
 *   hung disk                           after that, the leader's disk hangs, and a write and a read must succeed
 */
import { errorMessage } from '../../../src/core/errors/describe-error.ts'
import { isHoldfastError } from '../../../src/core/errors/errors.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import type { FaultKind } from '../../../src/testing/simulator/faults/fault-kind.ts'
import type { World } from '../../../src/testing/simulator/world.ts'
import { type ClusterWorld, type ClusterWorldOptions, clusterWorld } from './cluster-world.sim.ts'
import { leaseWorkload } from './lease-workload.sim.ts'
import { checkRecords, useRecords } from './record-workload.sim.ts'
import { registryWorkload } from './registry-workload.sim.ts'

/** The seeds that find the mutants depend on this list. */
export const clusterMutantFaults: readonly FaultKind[] = [
  'kill',
  'machine-crash',
  'pause',
  'partition',
  'one-way-partition',
  'stream-break',
  'half-open',
  'slow-network',
  'slow-disk',
  'torn-write',
  'sync-failure',
  'disk-full',
  'monotonic-drift',
  'wall-clock-step',
]

export const clusterFaults: readonly FaultKind[] = [...clusterMutantFaults, 'disk-hang']

export interface ClusterScenarioOptions
  extends Pick<ClusterWorldOptions, 'setup' | 'through' | 'members' | 'snapshotEveryEntries'> {
  /** Which of the workloads. Default all. */
  readonly parts?: readonly ('leases' | 'registry' | 'records')[]
  /** Are the members' states compared in the end? Default `true`. */
  readonly compared?: boolean
  /** Default 10_000. */
  readonly lastsMs?: number
}

export function clusterScenario(options: ClusterScenarioOptions = {}): (world: World) => void {
  const { parts = ['leases', 'registry', 'records'], lastsMs = 10_000, setup } = options
  const { through, compared = true } = options
  return (world) => {
    const cluster = clusterWorld(world, {
      members: options.members ?? 3,
      snapshotEveryEntries: options.snapshotEveryEntries ?? 60,
      ...(setup === undefined ? {} : { setup }),
      ...(through === undefined ? {} : { through }),
    })
    if (parts.includes('leases')) {
      leaseWorkload(world, (runtime) => cluster.connect(runtime).leases)
    }
    if (parts.includes('registry')) {
      registryWorkload(world, (runtime) => cluster.connect(runtime).registry)
    }
    if (parts.includes('records')) recordClients(world, cluster, lastsMs)
    world.client('restless operator', (runtime) => changeLeaders(world, cluster, runtime, lastsMs))
    if (compared) {
      world.afterHealing('all members hold the same', async (runtime) => {
        await agree(world, cluster, runtime)
        await outliveHungDisk(world, cluster, runtime)
      })
    }
  }
}

/** Clients that never die, so that they can say what they were told. */
function recordClients(world: World, cluster: ClusterWorld, lastsMs: number): void {
  for (const readFrom of ['leader', 'any'] as const) {
    world.client(`reader of ${readFrom}`, async (runtime) => {
      const stores = cluster.connect(runtime, { readFrom })
      await useRecords(world, runtime, stores.records, lastsMs)
      await stores.close()
    })
  }
  checkRecords(world)
}

async function changeLeaders(
  world: World,
  cluster: ClusterWorld,
  runtime: Runtime,
  lastsMs: number,
): Promise<void> {
  const operator = cluster.operator(runtime)
  while (world.nowMs() < lastsMs) {
    await sleep(runtime.timers, 1_500 + 2_000 * runtime.random.fraction('operator'))
    const index = Math.floor(cluster.machines.length * runtime.random.fraction('operator'))
    const target = cluster.machines[index] ?? 'm1'
    try {
      if (runtime.random.fraction('operator') < 0.3) await operator.snapshot()
      else {
        await operator.transfer(target)
        world.reached('leadership was handed over')
      }
    } catch (error) {
      if (!isHoldfastError(error)) throw error
    }
  }
  await operator.close()
}

async function agree(world: World, cluster: ClusterWorld, runtime: Runtime): Promise<void> {
  for (let tries = 0; ; tries += 1) {
    await sleep(runtime.timers, 100)
    const all = cluster.machines.map((name) => cluster.living.get(name))
    const applied = new Set(all.map((one) => one?.member.status().applied))
    if (applied.size !== 1 || applied.has(undefined)) {
      if (tries > 1_000) world.fail('agreement', 'the members never came to the same place')
      continue
    }
    const states = new Set(all.map((one) => [...(one?.machine.texts() ?? [])].join('')))
    if (states.size > 1) world.fail('agreement', `different states at ${[...applied].join()}`)
    const terms = all.map((one) => one?.member.status().term ?? 0)
    if (Math.max(...terms) > 2) world.reached('there were several leaders')
    if (all.some((one) => (one?.member.status().snapshotIndex ?? 0) > 0)) {
      world.reached('a snapshot was taken')
    }
    return
  }
}

async function outliveHungDisk(
  world: World,
  cluster: ClusterWorld,
  runtime: Runtime,
): Promise<void> {
  const leader = cluster.leader()
  if (leader === undefined || cluster.machines.length < 3) return
  const stores = cluster.connect(runtime, { readFrom: 'any' })
  const resume = world.faults.hangDisk(leader.name)
  try {
    await stores.records.put({ space: 'hung disk', key: 'k', value: 'v', expected: 'absent' })
    await stores.records.get('hung disk', 'k')
  } catch (error) {
    world.fail('hung disk', `with the disk of ${leader.name} hung: ${errorMessage(error)}`)
  }
  resume()
  await stores.close()
  world.reached('a leader with a hung disk was replaced')
}
