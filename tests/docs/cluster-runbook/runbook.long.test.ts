/** The procedures of `docs/operations/cluster.md` that restart every member. */
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it, vi } from 'vitest'
import { blocksOf, founders, type RunbookCluster, runbookCluster, until } from './runbook.ts'

vi.setConfig({ testTimeout: 300_000 })

async function restartEach(cluster: RunbookCluster, start: string | undefined): Promise<void> {
  const [, wait] = blocksOf('Upgrade')
  for (const id of founders) {
    await cluster.stop(id, 'SIGTERM')
    cluster.start(id, start)
    await cluster.run(wait)
  }
}

async function restore(cluster: RunbookCluster): Promise<void> {
  const [start, load] = blocksOf('Restore a backup')
  await Promise.all(founders.map((id) => cluster.stop(id, 'SIGTERM')))
  for (const id of founders) cluster.start(id, start)
  await cluster.run(load)
}

it('an upgrade fails no call and repeats none', async () => {
  const cluster = await runbookCluster()
  const { records } = cluster.connect()
  let isUpgraded = false
  async function count(): Promise<void> {
    for (let sum = 1n; !isUpgraded; sum += 1n) {
      expect(await records.add('s', 'n', { by: 1 })).toBe(sum)
      await sleep(100)
    }
  }
  const [start] = blocksOf('Upgrade')
  await Promise.all([count(), restartEach(cluster, start).finally(() => (isUpgraded = true))])
})

it('a backup is restored, and clients need the new id', async () => {
  const cluster = await runbookCluster()
  const before = cluster.connect()
  await before.records.add('s', 'n', { by: 41 })
  await cluster.run(blocksOf('Back up')[0])
  const request = { name: 'n', ttlMs: 60_000, attemptId: 'a' }
  const { lease } = await before.leases.acquire(request)
  await restore(cluster)
  await expect(before.records.get('s', 'n')).rejects.toThrow(/clusterId, "holdfast"/)
  const after = cluster.connect('restored')
  expect(await after.records.add('s', 'n', { by: 1 })).toBe(42n)
  expect((await after.leases.acquire(request)).lease?.token).toBeGreaterThan(lease?.token ?? 0n)
})

it('the survivor of a lost majority stays live, and its data starts a new cluster', async () => {
  const cluster = await runbookCluster()
  await cluster.connect().records.add('s', 'n', { by: 41 })
  await cluster.healthy()
  await Promise.all(['b', 'c'].map((id) => cluster.stop(id, 'SIGKILL')))
  await until(async () => expect(await cluster.status()).toMatchObject({ code: 1 }))
  expect((await cluster.get('a', '/health')).status).toBe(503)
  expect((await cluster.get('a', '/health/live')).status).toBe(200)
  await cluster.stop('a', 'SIGTERM')
  const [save] = blocksOf('Recover from a lost majority')
  expect(await cluster.run(save, 'a')).toMatch(/term \d+, last index \d+/)
  await restore(cluster)
  expect(await cluster.connect('restored').records.add('s', 'n', { by: 1 })).toBe(42n)
})

it('at the quota, a deletion or a larger quota lets writes through again', async () => {
  const cluster = await runbookCluster('--state-bytes-max 1000000')
  const { records, leases } = cluster.connect()
  const put = (key: string) =>
    records.put({ space: 's', key, value: 'x'.repeat(400_000), expected: 'absent' })
  const version = await put('first')
  await put('second')
  await expect(put('third')).rejects.toMatchObject({ code: 'limit-exceeded' })
  const output = () => founders.map((id) => cluster.members.get(id)?.output()).join()
  await until(async () => expect(output()).toContain('has reached its quota'))
  expect((await leases.acquire({ name: 'n', ttlMs: 60_000, attemptId: 'a' })).lease).toBeDefined()
  await records.put({ space: 's', key: 'first', expected: version ?? 0n, expiresInMs: 0 })
  expect(await put('third')).toBeDefined()
  await expect(put('fourth')).rejects.toMatchObject({ code: 'limit-exceeded' })
  await restartEach(cluster, blocksOf('When the quota is reached')[0])
  expect(await put('fourth')).toBeDefined()
})
