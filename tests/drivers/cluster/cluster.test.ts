import { describe, expect, it } from 'vitest'
import { inVirtualTime } from '../../../src/api/testing.ts'
import { OutcomeUnknownError, UnavailableError } from '../../../src/core/errors/errors.ts'
import type { Driver } from '../../../src/core/ports/driver.ts'
import type { Lease } from '../../../src/core/ports/lease-store.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import type { World } from '../../../src/testing/simulator/world.ts'
import { type ClusterWorld, clusterWorld } from '../../scenarios/cluster/cluster-world.sim.ts'
import { catches, conforms } from '../../scenarios/conforms.sim.ts'

describe('three members in virtual time', () => {
  const three = (world: World): ClusterWorld => clusterWorld(world)
  conforms(three, 'leases')
  conforms(three, 'registry')
  conforms(three, 'records')
  conforms(three, 'rates')
  catches(three, 'leases', [
    {
      name: 'a release looks at the name alone',
      caughtBy: 'a repeated release frees no later lease, not even one of the same caller',
      broken: (store) => ({
        ...store,
        release: async ({ name }) => ({ held: (await store.inspection?.evict(name)) === true }),
      }),
    },
  ])
})

describe('RF-5: three members in virtual time, read from any of them', () => {
  const readFromAny = (world: World): Driver<'leases' | 'registry' | 'records'> => {
    const cluster = clusterWorld(world)
    return {
      ...cluster,
      open: async ({ runtime, namespace }) =>
        cluster.connect(runtime, { namespace, readFrom: 'any' }),
    }
  }
  conforms(readFromAny, 'registry')
  conforms(readFromAny, 'records')
})

function withCluster(
  body: (cluster: ClusterWorld, runtime: Runtime, world: World) => Promise<void>,
): Promise<void> {
  return inVirtualTime(async (world, runtime) => {
    const cluster = clusterWorld(world)
    await sleep(runtime.timers, 2_000)
    await body(cluster, runtime, world)
  })
}

describe('a cluster whose leader dies', () => {
  it('G-1, RF-9: a command whose answer was lost is answered by the next leader, once carried out', () =>
    withCluster(async (cluster, runtime, world) => {
      const { records, close } = cluster.connect(runtime)
      await records.add('s', 'n', { by: 1 })
      const leader = cluster.leader()?.name ?? ''
      // The leader hears the command and agrees on it with the others, but its answer never comes.
      world.faults.partition(leader, 'machine', { oneWay: true })
      const reply = records.add('s', 'n', { by: 1 })
      await sleep(runtime.timers, 500)
      cluster.processes[cluster.machines.indexOf(leader)]?.kill()
      expect(await reply).toBe(2n)
      expect(await records.add('s', 'n', { by: 0 })).toBe(2n)
      await close()
    }))

  it('G-1: with no member left a command that could not be sent did not happen', () =>
    withCluster(async (cluster, runtime) => {
      const { records, close } = cluster.connect(runtime)
      await records.add('s', 'n', { by: 1 })
      for (const process of cluster.processes) process.kill()
      // Until the client hears that its connection is gone, it cannot know that nothing was heard.
      await sleep(runtime.timers, 1_000)
      await expect(records.add('s', 'n', { by: 1 })).rejects.toThrow(UnavailableError)
      await expect(records.get('s', 'k')).rejects.toThrow(UnavailableError)
      for (const process of cluster.processes) process.restart()
      expect(await records.add('s', 'n', { by: 0 })).toBe(1n)
      await close()
    }))

  it('G-1: a command that was sent and never answered is unknown', () =>
    withCluster(async (cluster, runtime, world) => {
      const { records, close } = cluster.connect(runtime)
      await records.add('s', 'n', { by: 1 })
      for (const machine of cluster.machines) {
        world.faults.partition(machine, 'machine', { oneWay: true })
      }
      await expect(records.add('s', 'n', { by: 1 })).rejects.toThrow(OutcomeUnknownError)
      world.faults.heal()
      const sum = await records.add('s', 'n', { by: 0 })
      expect([1n, 2n]).toContain(sum)
      await close()
    }))

  it('LK-2, LK-3: keeps its leases, a little longer than asked, and its tokens', () =>
    withCluster(async (cluster, runtime) => {
      const { leases, close } = cluster.connect(runtime)
      const request = { name: 'n', ttlMs: 2_000 }
      const { lease: first } = await leases.acquire({ ...request, attemptId: 'a' })
      const diesAtMs = runtime.clock.monotonicMs() + 2_000
      cluster.processes[cluster.machines.indexOf(cluster.leader()?.name ?? '')]?.kill()
      let second: Lease | undefined
      while (second === undefined) {
        second = (await leases.acquire({ ...request, attemptId: 'b' })).lease
        await sleep(runtime.timers, 20)
      }
      expect(runtime.clock.monotonicMs()).toBeGreaterThanOrEqual(diesAtMs)
      expect(second.token).toBeGreaterThan(first?.token ?? 0n)
      await close()
    }))
})
