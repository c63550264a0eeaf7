import { describe, expect, it } from 'vitest'
import { inVirtualTime } from '../../../src/api/testing.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import type { ClusterStores } from '../../../src/drivers/cluster/cluster.ts'
import { type ClusterWorld, clusterWorld } from '../../scenarios/cluster/cluster-world.sim.ts'

const electionMs = 300
const ttlMs = 12_000

type Check = (stores: ClusterStores) => Promise<boolean>

/** Each starts something that lasts `ttlMs`, and returns a check of whether it has ended. */
const deadlines: Record<string, (stores: ClusterStores) => Promise<Check>> = {
  async 'a lease'({ leases }) {
    await leases.acquire({ name: 'n', ttlMs, attemptId: 'a' })
    return async (other) => (await other.leases.read('n')).length === 0
  },
  async 'a session'({ registry }) {
    await (await registry.openSession({ ttlMs, owner: 'o' })).register('key', 'value')
    return async (other) => (await other.registry.list('')).length === 0
  },
  async 'a record'({ records }) {
    await records.put({ space: 's', key: 'k', value: '1', expected: 'absent', expiresInMs: ttlMs })
    return async (other) => (await other.records.get('s', 'k')) === undefined
  },
  async 'a due time'({ records }) {
    await records.put({ space: 's', key: 'k', value: '1', expected: 'absent', dueInMs: ttlMs })
    return async (other) =>
      (await other.records.take('s', { limit: 1, holdMs: 1_000 })).records.length > 0
  },
  async 'a rate limit'(stores) {
    const rule = { key: 'k', algorithm: 'bucket', count: 1, everyMs: ttlMs, cost: 1 } as const
    const take: Check = async ({ rates }) => (await rates.take([{ ...rule, burst: 1 }])).allowed
    await take(stores)
    return take
  },
}

type Change = (cluster: ClusterWorld, runtime: Runtime) => Promise<void>

const crash: Change = async (cluster, { timers }) => {
  const process = cluster.processes[cluster.machines.indexOf(cluster.leader()?.name ?? '')]
  process?.kill()
  await sleep(timers, 4 * electionMs)
  process?.restart()
}

/** @returns How much later than `ttlMs` the deadline passes, if the cluster is idle until the change. */
async function extensionMs(kind: string, change: Change): Promise<number> {
  let result = Number.NaN
  await inVirtualTime(async (world, runtime) => {
    const cluster = clusterWorld(world, { electionMs })
    await sleep(runtime.timers, 2_000)
    const stores = cluster.connect(runtime)
    await stores.records.add('warm', 'up', { by: 1 })
    const beganMs = runtime.clock.monotonicMs()
    const hasEnded = await deadlines[kind]?.(stores)
    await stores.close()
    await using other = cluster.connect(runtime)
    await sleep(runtime.timers, 5_000)
    await change(cluster, runtime)
    while (!(await hasEnded?.(other))) await sleep(runtime.timers, 20)
    result = runtime.clock.monotonicMs() - beganMs - ttlMs
  })
  return result
}

describe('a change of leader in an idle cluster', () => {
  it.each(Object.keys(deadlines))('extends %s by at most three election timeouts', async (kind) => {
    const ms = await extensionMs(kind, crash)
    expect(ms).toBeGreaterThanOrEqual(0)
    expect(ms).toBeLessThan(3 * electionMs)
  })

  it('does not add up over twenty quick hand-overs', async () => {
    const ms = await extensionMs('a lease', async (cluster, runtime) => {
      await using operator = cluster.operator(runtime)
      for (let round = 0; round < 20; round += 1) {
        await operator.transfer(cluster.machines[round % 3] ?? '')
        await sleep(runtime.timers, electionMs / 3)
      }
    })
    expect(ms).toBeGreaterThanOrEqual(0)
    expect(ms).toBeLessThan(3 * electionMs)
  })

  it('remembers the idle time over a restart of all members', async () => {
    const ms = await extensionMs('a lease', (cluster) => cluster.restart())
    expect(ms).toBeGreaterThanOrEqual(0)
    expect(ms).toBeLessThan(5 * electionMs)
  })
})

it('a cluster writes nothing once its last deadline has passed', () =>
  inVirtualTime(async (world, runtime) => {
    const cluster = clusterWorld(world, { electionMs })
    await using stores = cluster.connect(runtime)
    await stores.leases.acquire({ name: 'n', ttlMs: 1_000, attemptId: 'a' })
    await stores.records.put({ space: 's', key: 'k', value: '1', expected: 'absent', dueInMs: 500 })
    await stores.records.add('s', 'n', { by: 1, id: 'once' })
    await sleep(runtime.timers, 2_000)
    const before = cluster.leader()?.status.lastIndex
    await sleep(runtime.timers, 10_000)
    expect(cluster.leader()?.status.lastIndex).toBe(before)
  }))
