/** Logging in and TLS of the drivers that open their own connections, on real servers. */
import { afterAll, describe, expect, onTestFinished, test } from 'vitest'
import { etcd } from '../../../src/api/drivers/etcd.ts'
import { zookeeper } from '../../../src/api/drivers/zookeeper.ts'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  certificateAuthority,
  engineSuiteWith,
  etcdServer,
  zookeeperServer,
} from '../../../src/api/testing/engines.ts'
import { ConfigurationError, isHoldfastError } from '../../../src/core/errors/errors.ts'
import { silentObserver } from '../../../src/core/observability/observer.ts'
import type { Driver, DriverStores } from '../../../src/core/ports/driver.ts'
import type { Credentials } from '../../../src/drivers/shared/credentials.ts'
import { etcdServerWithTls } from '../../../src/testing/engines/etcd-server.ts'
import { freePort } from '../../../src/testing/engines/ports.ts'
import { until } from '../../../src/testing/engines/until.ts'
import { zookeeperServerWithTls } from '../../../src/testing/engines/zookeeper-server.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const runtime = nodeRuntime()
afterAll(() => runtime.close())

async function open(driver: Driver<'leases' | 'records'>): Promise<DriverStores<'records'>> {
  const context = { runtime, namespace: 'test', observer: silentObserver }
  const stores = await driver.open(context)
  onTestFinished(() => stores.close())
  return stores
}

const record = { space: 'a', key: 'b', value: '1', expected: 'absent' } as const
const ada = { user: 'root', password: 'wonderland' }

const authority = certificateAuthority()
const validUntil = new Date('2020-01-02')

type DriverWith = (credentials: Credentials) => Driver<'leases' | 'records'>

async function expectFailure(driver: ReturnType<DriverWith>, code: string, message: RegExp) {
  const written = open(driver).then(({ records }) => records.put(record))
  await expect(written).rejects.toMatchObject({ code, message: expect.stringMatching(message) })
}

async function expectMutualTls(driver: DriverWith): Promise<void> {
  const good = authority.issue(['order'])
  const foreign = certificateAuthority().issue(['order'])
  let tls = authority.issue(['order'], { validUntil })
  const { records } = await open(driver({ tls: () => tls }))
  await expect(records.put(record)).rejects.toMatchObject({
    code: 'configuration',
    message: expect.stringMatching(
      /"order" expired at 2020-01-02.*; expected one that is valid now/,
    ),
  })
  tls = good
  await until('the renewed certificate works', 60_000, () => records.get('a', 'b').then(() => true))
  // A refusal may arrive as a reset, after the request has left: then the outcome is unknown.
  const strangers = [{ ca: good.ca }, { ...foreign, ca: good.ca }].map(async (tls) =>
    expect((await open(driver({ tls }))).records.put(record)).rejects.toSatisfy(isHoldfastError),
  )
  // What a function returns is not checked for unknown options, but none of them is passed on.
  const unverified = () => ({ ...good, ca: foreign.ca, rejectUnauthorized: false })
  await Promise.all([
    ...strangers,
    expectFailure(driver({ tls: unverified }), 'unavailable', /expected one signed by tls.ca/),
  ])
  expect(await records.put(record)).toBeGreaterThan(0n) // still absent: no stranger has written it
}

engineSuite('etcd', 'credentials of etcd', () => {
  test('LE-5: it logs in, and again when the server has forgotten its token', async () => {
    await using server = await etcdServer()
    const request = async (method: string, body: object): Promise<unknown> =>
      (
        await fetch(`${server.url}/v3/auth/${method}`, {
          method: 'POST',
          body: JSON.stringify(body),
        })
      ).json()
    await request('user/add', { name: ada.user, password: ada.password })
    await request('user/grant', { user: ada.user, role: 'root' })
    const { records } = await open(etcd([server.url], ada))
    expect(await records.put(record)).toBeGreaterThan(0n) // nobody asks yet
    await request('enable', {})
    expect((await records.get('a', 'b'))?.value).toBe('1')
    await server.kill()
    await server.restart()
    const found = await until('it is back', 10_000, () => records.get('a', 'b'))
    expect(found.value).toBe('1')
    for (const wrong of [{}, { ...ada, password: 'x' }]) {
      const other = await open(etcd([server.url], wrong))
      const heard = await other.records.get('a', 'b').catch((error: unknown) => error)
      expect(isHoldfastError(heard) && heard.message).toMatch(
        /user name is empty|authentication failed/,
      )
    }
  })

  test('SC-2: mutual TLS, with the certificates of the moment', async () => {
    await using server = await etcdServerWithTls(authority.issue(['127.0.0.1']))
    await expectMutualTls((credentials) => etcd([server.url], credentials))
  })

  test('SC-2: an expired certificate of the server is named with its date', async () => {
    await using server = await etcdServerWithTls(
      authority.issue(['etcd', '127.0.0.1'], { validUntil }),
    )
    const driver = etcd([server.url], { tls: authority.issue(['order']) })
    await expectFailure(driver, 'unavailable', /"etcd" expired at 2020-01-02/)
  })

  test('SC-1: tls with an http: address is refused, not ignored', () => {
    expect(() => etcd(['http://127.0.0.1:1'], { tls: { ca: 'x' } })).toThrow('expected https:')
  })
})

engineSuite('zookeeper', 'credentials of ZooKeeper', () => {
  test('LZ-6: nodes of a user are for that user alone', async () => {
    await using server = await zookeeperServer()
    const { host } = new URL(server.url)
    const { records } = await open(zookeeper([host], ada))
    expect(await records.put(record)).toBeGreaterThan(0n)
    const stranger = await open(zookeeper([host]))
    await expect(stranger.records.get('a', 'b')).rejects.toBeInstanceOf(ConfigurationError)
    const friend = await open(zookeeper([host], ada))
    expect((await friend.records.get('a', 'b'))?.value).toBe('1')
  })

  test('SC-2: mutual TLS, with the certificates of the moment', async () => {
    const port = await freePort()
    await using _server = await zookeeperServerWithTls(authority.issue(['127.0.0.1']), port)
    await expectMutualTls((credentials) => zookeeper([`127.0.0.1:${port}`], credentials))
  })
})
