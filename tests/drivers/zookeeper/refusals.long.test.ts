/** Chroots, users, permissions, quotas and sweeps on real ZooKeeper servers. */
import { createHash } from 'node:crypto'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { type Credentials, zookeeper, zookeeperClient } from '../../../src/api/drivers/zookeeper.ts'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  type EngineServer,
  engineSuiteWith,
  zookeeperServer,
} from '../../../src/api/testing/engines.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { unreported } from '../../../src/drivers/shared/connection/outages.ts'
import { createBelow } from '../../../src/drivers/zookeeper/names.ts'
import { requireEnsemble } from '../../../src/drivers/zookeeper/protocol/addresses.ts'
import {
  type Acl,
  permissions,
  requestTypes,
  writeChange,
} from '../../../src/drivers/zookeeper/protocol/requests.ts'
import { ZookeeperSession } from '../../../src/drivers/zookeeper/protocol/session.ts'
import { recordExpiry } from '../../../src/drivers/zookeeper/record-expiry.ts'
import {
  failure,
  openedDriver,
  patiently,
  useEveryPort,
} from '../../../tests/drivers/opened-driver.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const runtime = nodeRuntime()
afterAll(() => runtime.close())

const hourMs = 3_600_000
const record = { space: 'a', key: 'b', value: '1', expected: 'absent' } as const
const login = (user: string) => ({ user, password: 'secret' })
function only(user: string, granted: number): Acl {
  const digest = createHash('sha1').update(`${user}:secret`).digest('base64')
  return [{ permissions: granted, scheme: 'digest', id: `${user}:${digest}` }]
}

engineSuite('zookeeper', 'a shared ZooKeeper', () => {
  let server: EngineServer
  let host: string
  beforeAll(async () => {
    server = await zookeeperServer({ settings: { enforceQuota: 'true' } })
    host = `127.0.0.1:${server.port}`
  })
  afterAll(() => server.stop())

  const open = (chroot: string, credentials?: Credentials, namespace?: string, own = runtime) =>
    openedDriver(own, zookeeper(host + chroot, credentials), namespace)
  function clientOf(chroot = '', credentials: Credentials = {}) {
    const client = zookeeperClient(runtime, [host + chroot], { sessionMs: 30_000, ...credentials })
    onTestFinished(client.close)
    return client
  }
  async function createAsAdmin(nodes: Readonly<Record<string, Acl>>): Promise<void> {
    const settings = {
      sessionMs: 30_000,
      orLess: true,
      isBackground: false,
      outage: unreported(''),
    }
    const session = new ZookeeperSession(runtime, {
      ...requireEnsemble([host]),
      ...settings,
      credentials: login('admin'),
    })
    for (const [create, access] of Object.entries(nodes)) {
      const change = { create, value: '' }
      await session.request({
        type: requestTypes.create,
        write: (to) => void writeChange(to, change, access),
        read() {},
      })
    }
    await session.close()
  }

  it('LZ-6: everything stays below the chroot, which is created if it is missing', async () => {
    await useEveryPort(await open('/apps/one'))
    await useEveryPort(
      await openedDriver(runtime, zookeeper(`zk://${host},${host}/apps/tw%C3%B6/`)),
    )
    const [whole, below] = [clientOf(), clientOf('/apps/one')]
    expect((await whole.children('/apps'))?.toSorted()).toEqual(['one', 'twö'])
    expect(await whole.exists('/holdfast')).toBeUndefined()
    expect(await below.children('/')).toEqual(['holdfast'])
    const [made] = await below.changeAll([{ create: '/', value: 'x', kind: 'sequential' }])
    expect(await whole.get(`/apps/one${made?.path}`)).toMatchObject({ value: 'x' })
  })

  it.each(['', '/teams/all'])(
    'LZ-6: each namespace below "%s" belongs to its user',
    async (chroot) => {
      for (const name of ['shop', 'billing'])
        await useEveryPort(await open(chroot, login(name), name))
      await useEveryPort(await open(chroot, {}, 'public'))
      await useEveryPort(await open(`${chroot && '/teams'}/other`, login('other')))
      const { records } = await open(chroot, login('billing'), 'shop')
      const denied = failure('configuration', /holdfast\/shop\/base.*lacks the permission/)
      await expect(records.put(record)).rejects.toMatchObject(denied)
      const removal = clientOf(chroot).change({ delete: '/holdfast/shop', version: -1 })
      await expect(removal).rejects.toMatchObject({ code: 'configuration' })
    },
  )

  it('LZ-6: a private chroot is not opened to other users', async () => {
    await createAsAdmin({ '/private': only('shop', permissions.all) })
    await useEveryPort(await open('/private', login('shop')))
    const { records } = await open('/private', login('billing'), 'billing')
    await expect(records.put(record)).rejects.toMatchObject({ code: 'configuration' })
  })

  it('LZ-6: works with the least rights', async () => {
    const admin = only('admin', permissions.all)
    await createAsAdmin({
      '/least': admin,
      '/least/holdfast': admin,
      '/least/holdfast/shop': only('shop', permissions.create),
    })
    const stores = await open('/least', login('shop'))
    await useEveryPort(stores)
    expect(stores.warnings).toEqual([])
    const { records } = await open('/least', login('billing'), 'billing')
    await expect(records.put(record)).rejects.toMatchObject({ code: 'configuration' })
  })

  it('names a quota, and the size of a request that the server drops', async () => {
    const { records } = await open('/quota')
    await records.put(record)
    const client = clientOf()
    const limits = 'count=-1,bytes=-1=;byteHardLimit=5000;countHardLimit=-1'
    await createBelow(client, { create: '/zookeeper/quota/quota/zookeeper_limits', value: limits })
    await client.change({
      create: '/zookeeper/quota/quota/zookeeper_stats',
      value: 'count=0,bytes=0',
    })
    for (const end of [{}, { expiresInMs: 60_000 }]) {
      const written = records.put({ ...record, key: 'large', value: 'x'.repeat(10_000), ...end })
      await expect(written).rejects.toMatchObject(failure('limit-exceeded', /quota/))
    }
    const huge = client.change({ create: '/huge', value: 'x'.repeat(1_100_000) })
    await expect(huge).rejects.toThrow(/jute.maxbuffer, and this one had 11000\d\d bytes/)
    await expect(client.get(`/${'x'.repeat(1_100_000)}`)).rejects.toMatchObject(
      failure('unavailable', /jute.maxbuffer/),
    )
    expect(await client.exists('/huge')).toBeUndefined()
  })

  /** Its clock can be put forward, and the next sweep started. */
  function hurried() {
    const time = { aheadMs: 0, sweep: undefined as (() => void) | undefined }
    const schedule: Runtime['timers']['schedule'] = (delayMs, callback, options) => {
      if (delayMs === 600_000) time.sweep = callback
      return runtime.timers.schedule(delayMs, callback, options)
    }
    const clock = { ...runtime.clock, wallMs: () => Date.now() + time.aheadMs }
    return { time, own: { ...runtime, clock, timers: { ...runtime.timers, schedule } } }
  }

  it.each(['records/a', 'additions'])(
    'sweeps all expired %s, without further writes',
    async (folder) => {
      const { time, own } = hurried()
      const chroot = `/sweep-${folder.length}`
      const { records } = await open(chroot, {}, 'shop', own)
      const write = (key: string) =>
        folder === 'additions'
          ? records.add('a', key, { by: 1, id: 'once', retainMs: 1_000 })
          : records.put({ ...record, key, expiresInMs: 1_000 })
      for (let round = 0; round < 12; round += 1) {
        await Promise.all(Array.from({ length: 100 }, (_, index) => write(`${round}-${index}`)))
      }
      const client = clientOf(chroot)
      const count = async () => (await client.exists(`/holdfast/shop/${folder}`))?.childrenCount
      expect(await count()).toBe(1_200)
      time.aheadMs = 3 * hourMs
      time.sweep?.()
      await expect.poll(count, patiently).toBe(0)
    },
  )

  it.each([0, 1_000])(
    'keeps a record for an hour after its last end (in %i ms), so versions cannot repeat',
    async (expiresInMs) => {
      const { time, own } = hurried()
      const chroot = `/reused-${expiresInMs}`
      const { records } = await open(chroot, {}, 'shop', own)
      await records.put({ ...record, expiresInMs: 1_000 })
      time.aheadMs = 3 * hourMs
      const expected = (await records.put(record)) ?? 0n
      await records.put({ ...record, expected, expiresInMs })
      time.aheadMs += 2_000
      const ends = recordExpiry('/holdfast/shop', own.clock)
      expect(await ends.sweep(clientOf(chroot))).toBe(0)
      time.aheadMs += 3 * hourMs
      expect(await ends.sweep(clientOf(chroot))).toBe(1)
    },
  )
})

engineSuite('zookeeper', 'a ZooKeeper that requires SASL', () => {
  it('is named as such, to calls and to watches', async () => {
    const settings = {
      sessionRequireClientSASLAuth: 'true',
      'authProvider.1': 'org.apache.zookeeper.server.auth.SASLAuthenticationProvider',
    }
    await using server = await zookeeperServer({ settings })
    for (const credentials of [{}, login('shop')]) {
      const { leases, records, warnings } = await openedDriver(
        runtime,
        zookeeper(server.url, credentials),
      )
      const sasl = failure('configuration', /requires SASL/)
      await expect(
        leases.acquire({ name: 'a', ttlMs: 9_000, attemptId: 'a' }),
      ).rejects.toMatchObject(sasl)
      await expect(records.add('a', 'b', { by: 1 })).rejects.toMatchObject(sasl)
      onTestFinished(records.watch('a', () => {}))
      await expect.poll(() => warnings.join(), patiently).toContain('requires SASL')
    }
  })
})
