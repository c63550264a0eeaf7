import { readFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { describe, expect, it } from 'vitest'
import { inVirtualTime } from '../../../../src/api/testing.ts'
import type { Disk } from '../../../../src/core/runtime/disk.ts'
import type { Runtime } from '../../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { backupClusterFolder } from '../../../../src/drivers/cluster/backup/folder-backup.ts'
import { startMember } from '../../../../src/drivers/cluster/member.ts'
import { createOperator } from '../../../../src/drivers/cluster/operator.ts'
import type { World } from '../../../../src/testing/simulator/world.ts'
import { type ClusterWorld, clusterWorld } from '../../../scenarios/cluster/cluster-world.sim.ts'

const recordCount = 6
const textOf = (n: number): string => `${n}🐙`.repeat(40_000)
const request = { name: 'lock', ttlMs: 1_000, attemptId: 'a' }

async function start(world: World, runtime: Runtime, prefix: string, members = 1) {
  const cluster = clusterWorld(world, { prefix, members })
  await sleep(runtime.timers, 3_000)
  return cluster
}

/** Writes a backup of several pieces into `/backup`. */
async function writeBackup(world: World, runtime: Runtime, idleMs = 0): Promise<number> {
  const cluster = await start(world, runtime, 'old')
  await sleep(runtime.timers, idleMs)
  const { records, close } = cluster.connect(runtime)
  for (let n = 0; n < recordCount; n += 1) {
    await records.put({ space: 's', key: `k${n}`, value: textOf(n), expected: 'absent' })
  }
  await close()
  await using operator = cluster.operator(runtime)
  return await operator.backup('/backup')
}

async function expectRecords(cluster: ClusterWorld, runtime: Runtime): Promise<void> {
  const { records, close } = cluster.connect(runtime)
  for (let n = 0; n < recordCount; n += 1) {
    expect((await records.get('s', `k${n}`))?.value === textOf(n), `record ${n}`).toBe(true)
  }
  await close()
}

async function waitForPieces(cluster: ClusterWorld, runtime: Runtime, count: number) {
  const pieces = (): number =>
    cluster.living.get(cluster.leader()?.name ?? '')?.machine.state.restoring?.pieces() ?? 0
  while (pieces() < count) await sleep(runtime.timers, 1)
}

async function nextToken(cluster: ClusterWorld, runtime: Runtime): Promise<bigint> {
  const { leases, close } = cluster.connect(runtime)
  const { lease } = await leases.acquire(request)
  await close()
  return lease?.token ?? 0n
}

describe('a restore', () => {
  it('refuses a truncated file before it sends anything', () =>
    inVirtualTime(async (world, runtime) => {
      const size = await writeBackup(world, runtime)
      const cluster = await start(world, runtime, 'new')
      await using operator = cluster.operator(runtime)
      const before = cluster.leader()?.status.lastIndex
      for (const sizeBytes of [size - 1, size - 16, 300_000, 20, 18, 0]) {
        const file = await runtime.disk.open('/backup', 'update')
        await file.truncate(sizeBytes)
        await file.close()
        await expect(operator.restore('/backup')).rejects.toMatchObject({ code: 'corrupt-data' })
      }
      expect(cluster.leader()?.status.lastIndex).toBe(before)
    }))

  it('goes on when the leader dies', () =>
    inVirtualTime(async (world, runtime) => {
      await writeBackup(world, runtime)
      const cluster = await start(world, runtime, 'new', 3)
      await using operator = cluster.operator(runtime)
      const restoring = operator.restore('/backup')
      await waitForPieces(cluster, runtime, 2)
      cluster.processes[cluster.machines.indexOf(cluster.leader()?.name ?? '')]?.kill()
      expect(await restoring).toBe(1)
      await expectRecords(cluster, runtime)
    }))

  it('can be run again after its operator and the members died', () =>
    inVirtualTime(async (world, runtime) => {
      await writeBackup(world, runtime)
      const cluster = await start(world, runtime, 'new')
      const first = cluster.operator(runtime)
      const interrupted = first.restore('/backup').catch((error: unknown) => error)
      await waitForPieces(cluster, runtime, 2)
      await first.close()
      expect(await interrupted).toMatchObject({ outcome: 'not-applied' })
      await using operator = cluster.operator(runtime)
      await operator.snapshot()
      await cluster.restart()
      expect(await operator.restore('/backup')).toBe(1)
      await expectRecords(cluster, runtime)
    }))

  it('takes a backup above the quota, but none that the heap cannot hold', () =>
    inVirtualTime(async (world, runtime) => {
      await writeBackup(world, runtime)
      const restoreInto = async (id: string, heapMiB: number): Promise<number> => {
        const heapLimitBytes = async (): Promise<number> => heapMiB * 2 ** 20
        const listen = '127.0.0.1:4100'
        const options = { id, listen, peers: {}, folder: `/${id}`, stateBytesMax: 65_536 }
        await using _ = await startMember({ ...runtime, heapLimitBytes }, options, {})
        await using operator = createOperator(runtime, { members: [listen] })
        return await operator.restore('/backup')
      }
      await expect(restoreInto('small', 16)).rejects.toMatchObject({
        outcome: 'not-applied',
        message: expect.stringContaining('--max-old-space-size'),
      })
      expect(await restoreInto('large', 64)).toBe(1)
    }))

  it('LK-2: never repeats the tokens of an earlier restore of the same backup', () =>
    inVirtualTime(async (world, runtime) => {
      await writeBackup(world, runtime)
      const tokens: bigint[] = []
      for (const prefix of ['first', 'second']) {
        const cluster = await start(world, runtime, prefix)
        await using operator = cluster.operator(runtime)
        await operator.restore('/backup')
        tokens.push(await nextToken(cluster, runtime))
      }
      const [first = 0n, second] = tokens
      expect(second).toBeGreaterThan(first)
    }))

  it('counts the age of the backup against the expiry and due times of records', () =>
    inVirtualTime(async (world, runtime) => {
      const old = await start(world, runtime, 'old')
      const before = old.connect(runtime)
      const record = { space: 's', value: textOf(0), expected: 'absent' } as const
      await before.records.put({ ...record, key: 'code', expiresInMs: 30_000 })
      await before.records.put({ ...record, key: 'later', expiresInMs: 90_000 })
      await before.records.put({ ...record, key: 'timer', dueInMs: 30_000 })
      await before.close()
      await using saver = old.operator(runtime)
      await saver.backup('/backup')
      await sleep(runtime.timers, 60_000)

      const cluster = await start(world, runtime, 'new')
      await using operator = cluster.operator(runtime)
      await operator.restore('/backup')
      const { records, close } = cluster.connect(runtime)
      const keys = async () => (await records.list('s', { limit: 10 })).map(({ key }) => key)
      expect(await keys()).toEqual(['later', 'timer'])
      const due = await records.take('s', { limit: 10, holdMs: 1_000 })
      expect(due.records.map(({ key }) => key)).toEqual(['timer'])
      await sleep(runtime.timers, 30_000)
      expect(await keys()).toEqual(['timer'])
      await close()
    }))

  it('LK-3: lets leases expire, although the backup is older than the new cluster', () =>
    inVirtualTime(async (world, runtime) => {
      await writeBackup(world, runtime, 120_000)
      const cluster = await start(world, runtime, 'new')
      await using operator = cluster.operator(runtime)
      await operator.restore('/backup')
      const { leases, close } = cluster.connect(runtime)
      await leases.acquire(request)
      await sleep(runtime.timers, 2 * request.ttlMs)
      expect((await leases.acquire({ ...request, attemptId: 'b' })).lease).toBeDefined()
      await close()
    }))
})

async function revisions(disk: Disk, folder: string): Promise<unknown[]> {
  const paths = (await disk.list(folder)).map((name) => `${folder}/${name}`)
  return Promise.all(
    paths.map(async (path) => [path, (await disk.stat(path)) ?? (await revisions(disk, path))]),
  )
}

describe('a backup from a folder', () => {
  it('saves the snapshot and the whole log of a survivor, and changes nothing', () =>
    inVirtualTime(async (world, runtime) => {
      const old = await start(world, runtime, 'old', 3)
      const { records, close } = old.connect(runtime, { callTimeoutMs: 1_000 })
      const put = (key: string) => records.put({ space: 's', key, value: 'v', expected: 'absent' })
      await put('in the snapshot')
      await using operator = old.operator(runtime)
      await operator.snapshot()
      await put('in the log')
      const token = await nextToken(old, runtime)
      const name = old.leader()?.name ?? ''
      const survivor = old.processes[old.machines.indexOf(name)]
      for (const process of old.processes) if (process !== survivor) process.kill()
      await expect(put('uncommitted')).rejects.toMatchObject({ outcome: 'unknown' })
      await close()
      const { term, lastIndex, commit } = old.living.get(name)?.member.status() ?? {}
      survivor?.kill()

      const young = await start(world, runtime, 'new')
      await new Promise((resolve, reject) => {
        async function rescue(local: Runtime): Promise<void> {
          const before = await revisions(local.disk, '/member')
          const backup = await backupClusterFolder(local, { folder: '/member', path: '/backup' })
          expect(backup).toMatchObject({ id: name, term, lastIndex, namespaces: 1 })
          expect(backup.commitIndex).toBeLessThanOrEqual(commit ?? 0)
          expect(await revisions(local.disk, '/member')).toEqual(before)
          await using restorer = young.operator(local)
          await restorer.restore('/backup')
        }
        world.machine(name).process('rescue', (local) => rescue(local).then(resolve, reject))
      })
      const after = young.connect(runtime)
      const keys = (await after.records.list('s', { limit: 10 })).map(({ key }) => key)
      expect(keys).toEqual(['in the log', 'in the snapshot', 'uncommitted'])
      await after.close()
      await sleep(runtime.timers, 2 * request.ttlMs)
      expect(await nextToken(young, runtime)).toBeGreaterThan(token)
    }))

  it.each(['0.2', '0.3', '0.4'])('reads a folder of release %s', (release) =>
    inVirtualTime(async (world, runtime) => {
      const dump = readFileSync(
        new URL(`../../../golden/${release}/cluster.json.gz`, import.meta.url),
      )
      for (const [name, base64] of JSON.parse(gunzipSync(dump).toString()).data) {
        await runtime.disk.makeDirectory(dirname(`/member/${name}`))
        const file = await runtime.disk.open(`/member/${name}`, 'create')
        await file.writeAt(0, Buffer.from(base64, 'base64'))
        await file.close()
      }
      const backup = await backupClusterFolder(runtime, { folder: '/member', path: '/backup' })
      expect(backup.namespaces).toBeGreaterThan(0)
      await using operator = (await start(world, runtime, 'new')).operator(runtime)
      expect(await operator.restore('/backup')).toBe(backup.namespaces)
    }),
  )

  it('refuses a folder without the state of a cluster, and creates nothing', () =>
    inVirtualTime(async (_, runtime) => {
      const backUp = () => backupClusterFolder(runtime, { folder: '/member', path: '/backup' })
      await expect(backUp()).rejects.toThrow('/member holds no state of a cluster')
      expect(await runtime.disk.list('/')).toEqual([])
      const options = { id: 'joiner', listen: '127.0.0.1:4100', folder: '/member' }
      await (await startMember(runtime, options, {})).close()
      await expect(backUp()).rejects.toThrow('/member holds no state of a cluster')
    }))
})
