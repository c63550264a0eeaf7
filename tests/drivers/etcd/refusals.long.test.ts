/** Permissions, logins, quotas and other refusals of real etcd servers. */
import { generateKeyPairSync } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { afterAll, describe, expect, it, onTestFinished } from 'vitest'
import { type Credentials, etcd, etcdClient } from '../../../src/api/drivers/etcd.ts'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  certificateAuthority,
  engineSuiteWith,
  etcdCluster,
  etcdServer,
} from '../../../src/api/testing/engines.ts'
import { etcdServerWithTls } from '../../../src/testing/engines/etcd-server.ts'
import { freePort } from '../../../src/testing/engines/ports.ts'
import { dataFolder } from '../../../src/testing/engines/workspace.ts'
import {
  failure,
  openedDriver,
  patiently,
  useEveryPort,
} from '../../../tests/drivers/opened-driver.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const runtime = nodeRuntime()
afterAll(() => runtime.close())

const app = { user: 'app', password: 'secret' }
const record = { space: 'a', key: 'b', value: '1', expected: 'absent' } as const
const open = (url: string, credentials?: Credentials, namespace?: string) =>
  openedDriver(runtime, etcd([url], credentials), namespace)
function clientOf(url: string, credentials?: Credentials) {
  const client = etcdClient(runtime, [url], credentials)
  onTestFinished(client.close)
  return client
}

async function post(url: string, method: string, body: object, token?: string) {
  const headers = token ? { authorization: token } : {}
  const response = await fetch(`${url}/v3/${method}`, {
    method: 'POST',
    body: JSON.stringify(body),
    headers,
  })
  if (!response.ok) throw new Error(`${method}: ${await response.text()}`)
  return (await response.json()) as { token?: string }
}
async function asRoot(url: string, method: string, body: object): Promise<void> {
  const { token } = await post(url, 'auth/authenticate', { name: 'root', password: 'secret' })
  await post(url, method, body, token)
}

/** The permissions that the manual lists. `test` is the common name of the test kit's certificates. */
async function enableAuth(url: string): Promise<void> {
  const perm = {
    permType: 'READWRITE',
    key: btoa('holdfast/4:shop:'),
    range_end: btoa('holdfast/4:shop;'),
  }
  for (const name of ['root', 'shop']) await post(url, 'auth/role/add', { name })
  await post(url, 'auth/role/grant', { name: 'shop', perm })
  for (const user of ['root', 'app', 'test']) {
    await post(url, 'auth/user/add', { name: user, password: 'secret' })
    await post(url, 'auth/user/grant', { user, role: user === 'root' ? 'root' : 'shop' })
  }
  await post(url, 'auth/enable', {})
}

function jwt(): Record<string, string> {
  const file = join(dataFolder('jwt'), 'key')
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  writeFileSync(file, privateKey.export({ type: 'sec1', format: 'pem' }))
  return { 'auth-token': `jwt,priv-key=${file},sign-method=ES256,ttl=10m` }
}

for (const engine of ['etcd', 'etcd3.6'] as const) {
  engineSuite(engine, `logins of ${engine}`, () => {
    it('works with the least rights, and names what other users lack', async () => {
      await using server = await etcdServer({ engine, settings: {} })
      await enableAuth(server.url)
      const stores = await open(server.url, app)
      await useEveryPort(stores)
      expect(stores.warnings).toEqual([])
      const strangers = [
        [await open(server.url, app, 'billing'), /permission denied; the user needs readwrite/],
        [await open(server.url), /give a user and a password/],
        [await open(server.url, { ...app, password: 'wrong' }), /authentication failed/],
      ] as const
      for (const [{ records }, message] of strangers) {
        await expect(records.put(record)).rejects.toMatchObject(failure('configuration', message))
      }
      const watch = clientOf(server.url, app).watch(
        { key: 'x' },
        { revision: 1n },
        new AbortController().signal,
      )
      await expect(watch.next()).rejects.toMatchObject(
        failure('configuration', /permission denied/),
      )
    })

    it('logs in with the user of a URL in a list', async () => {
      await using server = await etcdServer({ engine, settings: {} })
      await enableAuth(server.url)
      await asRoot(server.url, 'auth/user/changepw', { name: 'app', password: 'a/b@c' })
      const url = server.url.replace('//', '//app:a%2Fb%40c@')
      await useEveryPort(await open(url))
      const write = { compare: [], success: [{ put: 'holdfast/4:shop:x', value: '1' }] }
      expect(await clientOf(url).transact(write)).toMatchObject({ succeeded: true })
    })

    it('LE-5: calls, renewals and watches log in again after a change of users', async () => {
      await using server = await etcdServer({ engine, settings: jwt() })
      await enableAuth(server.url)
      const client = clientOf(server.url, app)
      const key = 'holdfast/4:shop:x'
      const { lease } = await client.grant(60_000)
      const write = { compare: [], success: [{ put: key, value: '1', lease }] }
      const { revision } = await client.transact(write)
      const calls = [
        async () => (await client.transact(write)).succeeded,
        () => client.keepAlive(lease),
        async () =>
          !(await client.watch({ key }, { revision }, new AbortController().signal).next()).done,
      ]
      for (const [index, call] of calls.entries()) {
        await asRoot(server.url, 'auth/user/add', { name: `user-${index}`, password: 'secret' })
        expect(await call()).toBe(true)
      }
    })

    it('warns when a watch loses its rights', async () => {
      await using server = await etcdServer({ engine, settings: {} })
      await enableAuth(server.url)
      await asRoot(server.url, 'auth/user/revoke', { name: 'app', role: 'shop' })
      const { records, warnings } = await open(server.url, app)
      onTestFinished(records.watch('a', () => {}))
      await expect.poll(() => warnings.join(), patiently).toContain('permission denied')
    })

    it.each([app, {}])(
      'SC-2: a client certificate with a common name works, with %o',
      async (login) => {
        const tls = certificateAuthority().issue(['127.0.0.1'])
        const [secure, plain] = [
          `https://127.0.0.1:${await freePort()}`,
          `http://127.0.0.1:${await freePort()}`,
        ]
        const settings = {
          'listen-client-urls': `${secure},${plain}`,
          'advertise-client-urls': secure,
        }
        await using _server = await etcdServerWithTls(tls, { engine, settings })
        await enableAuth(plain)
        await useEveryPort(await open(secure, { tls, ...login }))
        const refused = (await open(secure, { tls, ...login }, 'billing')).records.put(record)
        await expect(refused).rejects.toMatchObject(failure('configuration', /permission denied/))
      },
    )
  })

  engineSuite(engine, `limits of ${engine}`, () => {
    describe.each(['true', 'false'])('with enable-grpc-gateway=%s', (gateway) => {
      const base = { 'enable-grpc-gateway': gateway }

      it('at the quota, a write is refused only if it was not applied, and reads go on', async () => {
        await using server = await etcdServer({
          engine,
          settings: { ...base, 'quota-backend-bytes': '1000000' },
        })
        const { records } = await open(server.url)
        const value = 'x'.repeat(50_000)
        const refused: string[] = []
        for (let round = 0; refused.length < 10; round += 1) {
          const keys = Array.from({ length: 8 }, (_, index) => `${round}-${index}`)
          const writes = keys.map((key) =>
            records.put({ ...record, key, value }).catch(({ code, message }) => {
              expect(message).toMatch(/database space exceeded.*auto-compaction-retention/)
              if (code === 'limit-exceeded') refused.push(key)
            }),
          )
          await Promise.all(writes)
        }
        const later = (await open(server.url)).records
        expect(await later.get('a', '0-0')).toMatchObject({ value })
        for (const key of refused) expect(await later.get('a', key)).toBeUndefined()
      })

      it('names max-request-bytes', async () => {
        await using server = await etcdServer({
          engine,
          settings: { ...base, 'max-request-bytes': '10000' },
        })
        const { records } = await open(server.url)
        for (const size of [20_000, 900_000]) {
          const written = records.put({ ...record, value: 'x'.repeat(size) })
          await expect(written).rejects.toMatchObject(
            failure('invalid-argument', /max-request-bytes/),
          )
        }
        expect(await records.put(record)).toBeGreaterThan(0n)
      })

      it('LE-3: without a leader nothing is applied, no lease counts as expired, and background work warns', async () => {
        const members = await etcdCluster(2, { engine, settings: base })
        onTestFinished(async () => void (await Promise.all(members.map((member) => member.stop()))))
        const url = members[0]?.url ?? ''
        const client = clientOf(url)
        const { lease } = await client.grant(600_000)
        const { registry, warnings } = await open(url)
        await registry.openSession({ ttlMs: 9_000, owner: 'test' })
        await members[1]?.kill()
        const noLeader = failure('unavailable', /no leader/)
        const write = () => client.transact({ compare: [], success: [{ put: 'a', value: '' }] })
        await expect.poll(() => write().catch((error) => error), patiently).toMatchObject(noLeader)
        await expect(client.keepAlive(lease)).rejects.toMatchObject(noLeader)
        const watch = client.watch({ key: 'a' }, { revision: 1n }, new AbortController().signal)
        await expect(watch.next()).rejects.toMatchObject(noLeader)
        await expect
          .poll(() => warnings.join(), patiently)
          .toContain('the renewal of leases in etcd')
      })

      it('a frozen server ends a write at its deadline, and is used again afterwards', async () => {
        await using server = await etcdServer({ engine, settings: base })
        const { records } = await open(server.url)
        await records.put(record)
        await server.pause()
        const written = records.put({ ...record, key: 'c' })
        await expect(written).rejects.toMatchObject(
          failure('outcome-unknown', /no answer within 4000 ms/),
        )
        server.resume()
        await expect.poll(() => records.get('a', 'b'), patiently).toMatchObject({ value: '1' })
      })
    })
  })
}

engineSuite('etcd3.6', 'a client port without HTTP/1.1', () => {
  it('is used through gRPC', async () => {
    const settings = { 'listen-client-http-urls': `http://127.0.0.1:${await freePort()}` }
    await using server = await etcdServer({ engine: 'etcd3.6', settings })
    await useEveryPort(await open(server.url))
  })
})

describe('an address that is not etcd', () => {
  it.each([
    [404, failure('configuration', /HTTP 404 "<h1>No<\/h1>".*gRPC failed too/)],
    [403, failure('configuration', /HTTP 403/)],
    [502, failure('outcome-unknown', /HTTP 502/)],
    [200, failure('outcome-unknown', /not a message of etcd/)],
  ])('answers with %i', async (status, expected) => {
    const server = createServer((_, response) => response.writeHead(status).end('<h1>No</h1>\n'))
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    onTestFinished(() => void server.close())
    const client = clientOf(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
    const written = client.transact({ compare: [], success: [{ put: 'a', value: '' }] })
    await expect(written).rejects.toMatchObject(expected)
  })

  it('a write is not applied if its login gets no answer, and the error suggests TLS', async () => {
    const server = createServer((_, response) => response.destroy())
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    onTestFinished(() => void server.close())
    const client = clientOf(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, app)
    const written = client.transact({ compare: [], success: [{ put: 'a', value: '' }] })
    await expect(written).rejects.toMatchObject(failure('unavailable', /log in.*use https:/))
  })

  it('a tls function that never returns does not outlast the deadline', async () => {
    const client = clientOf(`https://127.0.0.1:${await freePort()}`, {
      tls: () => new Promise(() => {}),
    })
    await expect(client.grant(5_000)).rejects.toMatchObject(
      failure('unavailable', /no answer within/),
    )
  })
})
