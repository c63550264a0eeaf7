import { describe, expect, it } from 'vitest'
import { inVirtualTime } from '../../../../src/api/testing.ts'
import { silentObserver } from '../../../../src/core/observability/observer.ts'
import type { Runtime } from '../../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { clientRuntime } from '../../../../src/drivers/cluster/client-network.ts'
import { createLink } from '../../../../src/drivers/cluster/connection/client-connection.ts'
import { heapBudget } from '../../../../src/drivers/cluster/quota/heap-budget.ts'
import { decodeReply } from '../../../../src/drivers/cluster/state-machine/command.ts'
import { createSessionRecords } from '../../../../src/features/stores/sessions/session-records.ts'
import { type ClusterWorld, clusterWorld } from '../../../scenarios/cluster/cluster-world.sim.ts'

const quotaBytes = 200_000
const refusal = {
  code: 'limit-exceeded',
  outcome: 'not-applied',
  message: expect.stringContaining('larger stateBytesMax'),
  details: { reason: 'quota' },
}

interface Fixture {
  readonly cluster: ClusterWorld
  readonly runtime: Runtime
  readonly stores: ReturnType<ClusterWorld['connect']>
  readonly events: string[]
  readonly settings: { stateBytesMax: number }
  stateBytes(): number
}

function withQuota(body: (fixture: Fixture) => Promise<void>): Promise<void> {
  return inVirtualTime(async (world, runtime) => {
    const events: string[] = []
    const observer = { ...silentObserver, event: (name: string) => void events.push(name) }
    const settings = { stateBytesMax: quotaBytes }
    const cluster = clusterWorld(world, { member: () => ({ ...settings, observer }) })
    await sleep(runtime.timers, 2_000)
    const stores = cluster.connect(runtime)
    const stateBytes = (): number =>
      cluster.living.get(cluster.leader()?.name ?? '')?.member.status().stateBytes ?? Number.NaN
    await body({ cluster, runtime, stores, events, settings, stateBytes })
    await stores.close()
  })
}

const record = (key: string, length: number) =>
  ({ space: 's', key, value: 'x'.repeat(length), expected: 'absent' }) as const

/** Writes until a write is refused. */
async function fill(write: (n: number) => Promise<unknown>): Promise<void> {
  const writeAll = async (): Promise<void> => {
    for (let n = 0; n < 2_000; n += 1) await write(n)
  }
  await expect(writeAll()).rejects.toMatchObject(refusal)
}

async function fillWithRecords({ records }: Fixture['stores']): Promise<void> {
  await fill((n) => records.put(record(`large-${n}`, 10_000)))
  await fill((n) => records.put(record(`small-${n}`, 1)))
}

describe('the quota of the state', () => {
  it('refuses growing writes, warns once, and takes writes again after a deletion', () =>
    withQuota(async ({ stores, events, stateBytes, cluster, runtime }) => {
      const { records } = stores
      await fillWithRecords(stores)
      expect(stateBytes()).toBeGreaterThan(0.99 * quotaBytes)
      expect(events.filter((name) => name === 'clusterQuotaExceeded')).toHaveLength(1)
      const expected = (await records.get('s', 'large-0'))?.version ?? 0n
      const longer = { ...record('large-0', 11_000), expected }
      await expect(records.put(longer)).rejects.toMatchObject(refusal)
      await expect(records.add('s', 'new', { by: 1, id: 'a' })).rejects.toMatchObject(refusal)
      const operator = cluster.operator(runtime)
      const [first] = await operator.status()
      expect(first?.report).toMatchObject({ stateBytes: stateBytes(), stateBytesMax: quotaBytes })
      await operator.close()

      const replaced = (await records.put({ ...record('large-0', 10_000), expected })) ?? 0n
      expect(await records.put(longer), 'a conflict is still a conflict').toBeUndefined()
      await records.put({ space: 's', key: 'large-0', expected: replaced, expiresInMs: 0 })
      expect(await records.put(record('after', 5_000))).toBeDefined()
    }))

  it('lets sessions log an owner out everywhere, within a reserve', () =>
    withQuota(async ({ stores, runtime, stateBytes }) => {
      const node = { runtime, port: async () => stores.records } as never
      const sessions = createSessionRecords(node, 'logins', undefined, { idleMs: 1, ageMaxMs: 1 })
      await fillWithRecords(stores)
      await sessions.raiseEpoch('ann')
      expect(await sessions.ownership('ann')).toEqual({ owner: 'ann', epoch: '1' })
      await fill((n) => sessions.raiseEpoch(`user-${n}`))
      expect(stateBytes()).toBeLessThan(1.1 * quotaBytes)
    }))

  it('counts the writes that are in flight', () =>
    withQuota(async ({ stores: { records }, stateBytes }) => {
      const writes = Array.from({ length: 60 }, (_, n) => records.put(record(`k${n}`, 20_000)))
      const results = await Promise.allSettled(writes)
      expect(results.at(-1)).toMatchObject({ reason: refusal })
      expect(stateBytes()).toBeGreaterThan(quotaBytes / 2)
      expect(stateBytes()).toBeLessThan(quotaBytes)
    }))

  it('opens a state above the quota, in which leases and the registry go on, within their share', () =>
    withQuota(async ({ stores, cluster, settings }) => {
      const { records, leases, registry } = stores
      await records.put(record('large', 150_000))
      const request = { ttlMs: 600_000, attemptId: 'a' }
      const { lease } = await leases.acquire({ ...request, name: 'held' })
      settings.stateBytesMax = 140_000
      await cluster.restart()
      expect((await records.get('s', 'large'))?.value).toHaveLength(150_000)
      await expect(records.put(record('small', 1))).rejects.toMatchObject(refusal)
      const session = await registry.openSession({ ttlMs: 600_000, owner: 'o' })
      await session.register('key', 'value')
      expect((await leases.acquire({ ...request, name: 'new' })).lease).toBeDefined()

      await fill((n) => leases.acquire({ ...request, name: `lock-${n}` }))
      await expect(session.register('more', 'x'.repeat(2_000))).rejects.toMatchObject(refusal)
      expect((await leases.acquire({ ...request, name: 'held' })).lease?.token).toBe(lease?.token)
      if (lease === undefined) throw new Error('the lease was not granted')
      await leases.release(await leases.renew(lease, 600_000))
      expect(await leases.read('held')).toEqual([])
      await session.close()
    }))

  it('counts the ids of additions, and frees those that have expired while it is full', () =>
    withQuota(async ({ stores: { records }, runtime }) => {
      const add = (n: number) =>
        records.add('s', 'n', { by: 1, id: `${n}`.padEnd(200), retainMs: 60_000 })
      await fill(add)
      expect(await add(0), 'a repeated id').toBe(1n)
      await sleep(runtime.timers, 61_000)
      await expect(add(5_000)).rejects.toMatchObject(refusal)
      await sleep(runtime.timers, 1_000)
      await add(5_000)
      expect((await records.list('s', { limit: 10 })).map(({ key }) => key)).toEqual(['n'])
    }))

  it('gives the repeat of an applied command its result', () =>
    withQuota(async ({ stores, cluster, runtime }) => {
      const link = createLink(clientRuntime(runtime, {}), {
        address: () => `${cluster.leader()?.name}:4100`,
        namespace: 'world',
        connectTimeoutMs: 1_000,
        answerTimeoutMs: 1_000,
      })
      const write = async (request: object): Promise<{ answer?: unknown }> => {
        const reply = await link.call<Uint8Array | object>('write', request)
        return reply instanceof Uint8Array ? decodeReply(reply) : (reply as object)
      }
      const { answer: session } = await write({ call: 'sessions.open', with: [] })
      const number = { session, sequence: 1, lowest: 1 }
      const request = { call: 'records.put', with: [record('once', 10_000)], number }
      const first = await write(request)
      await fillWithRecords(stores)
      expect(await write(request)).toEqual(first)
      const next = { ...request, number: { ...number, sequence: 2 } }
      await expect(write(next)).rejects.toMatchObject(refusal)
      link.close()
    }))

  it('follows the heap limit by default, and refuses a value that the heap cannot hold', () =>
    inVirtualTime(async (_, base) => {
      const mebibyte = 2 ** 20
      const runtime = { ...base, heapLimitBytes: async () => 1_032 * mebibyte }
      expect(await heapBudget(runtime)).toMatchObject({ stateBytesMax: 250 * mebibyte })
      await heapBudget(runtime, 400 * mebibyte)
      await expect(heapBudget(runtime, 800 * mebibyte)).rejects.toMatchObject({
        code: 'configuration',
        message: expect.stringContaining('--max-old-space-size=2032'),
      })
      await expect(heapBudget(runtime, 1.5)).rejects.toMatchObject({ code: 'invalid-argument' })
    }))
})
