/** TLS, logins, limits and several servers, on real memcached. */
import { afterAll, describe, expect, it } from 'vitest'
import { memcached } from '../../../src/api/drivers/memcached.ts'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  certificateAuthority,
  engineSuiteWith,
  memcachedServer,
} from '../../../src/api/testing/engines.ts'
import { probeTcp } from '../../../src/testing/engines/tcp-probe.ts'
import { failure, openedDriver, patiently } from '../../../tests/drivers/opened-driver.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const runtime = nodeRuntime()
afterAll(() => runtime.close())

const open = (...given: Parameters<typeof memcached>) => openedDriver(runtime, memcached(...given))
const request = { name: 'import', ttlMs: 60_000, attemptId: 'first' }

async function expectToWork({ cache, leases }: Awaited<ReturnType<typeof open>>): Promise<void> {
  await cache.put('prices', 'tea', '4', 60_000)
  expect(await cache.read('prices', 'tea')).toMatchObject({ value: '4' })
  const { lease } = await leases.acquire(request)
  expect(lease && (await leases.release(await leases.renew(lease, 60_000)))).toEqual({ held: true })
}
async function expectFailure(stores: ReturnType<typeof open>, code: string, message: RegExp) {
  await expect((await stores).leases.acquire(request)).rejects.toMatchObject(failure(code, message))
}

engineSuite('memcached', 'credentials of memcached', () => {
  it('SC-2: TLS and a login, also after a restart', async () => {
    const tls = certificateAuthority().issue(['127.0.0.1'])
    await using server = await memcachedServer({ tls, users: { app: 'sécret' } })
    const address = `127.0.0.1:${server.port}`
    const { ca } = tls
    const stores = await open(`memcacheds://app:s%C3%A9cret@${address}`, { tls: () => ({ ca }) })
    await expectToWork(stores)
    await server.kill()
    await server.restart()
    await expect.poll(() => stores.cache.read('prices', 'tea'), patiently).toEqual({ leftMs: 0 })
    await expectFailure(
      open(address, { tls: { ca } }),
      'configuration',
      /needs a user and a password/,
    )
    const wrong = { tls: { ca }, user: 'app', password: 'wrong' }
    await expectFailure(open(address, wrong), 'configuration', /refused the user or the password$/)
    await expectFailure(open(server.url), 'unavailable', /an authority that Node trusts/)
    await expectFailure(open(address), 'unavailable', /whether it needs tls/)
  })

  it('SC-2: a client certificate', async () => {
    const authority = certificateAuthority()
    const tls = authority.issue(['127.0.0.1'])
    // The test server's certificate file also names the authority of its clients.
    const args = ['-o', 'ssl_verify_mode=2,ssl_ca_cert=cert']
    await using server = await memcachedServer({ tls: { ...tls, cert: tls.cert + tls.ca }, args })
    await expectToWork(await open(server.url, { tls: authority.issue(['order']) }))
    await expectFailure(open(server.url, { tls: { ca: tls.ca } }), 'unavailable', /certificate/)
  })

  it('sends no password to a server without logins', async () => {
    await using server = await memcachedServer()
    const { cache } = await open(server.url, { user: 'app', password: 'secret' })
    await cache.read('prices', 'tea')
    const read = (received: Buffer) => /cmd_set (\d+)\r/.exec(received.toString())?.[1]
    expect(await probeTcp({ port: server.port, request: 'stats\r\n', read })).toBe('0')
    await expectFailure(open(server.url, { tls: true }), 'unavailable', /no TLS connection/)
  })
})

engineSuite('memcached', 'limits of memcached', () => {
  it('an item that is too large fails only its own call', async () => {
    await using server = await memcachedServer({
      args: ['-I', '64k', '-o', 'slab_chunk_max=16384'],
    })
    const { cache } = await open(server.url)
    const { right } = await cache.read('prices', 'rice', { ttlMs: 60_000, staleMs: 0 })
    const [large, small] = await Promise.allSettled([
      cache.put('prices', 'all', 'x'.repeat(100_000), 60_000),
      cache.put('prices', 'tea', '4', 60_000),
    ])
    expect(large).toMatchObject({ reason: failure('limit-exceeded', /too large.*-I/) })
    expect(small.status).toBe('fulfilled')
    // A right holds for one connection.
    expect(right && (await cache.fill(right, '2', 60_000))).toBe(true)
  })

  it('a full server that does not evict says so, and still reads', async () => {
    await using server = await memcachedServer({ memoryMegabytes: 4, args: ['-M'] })
    const { cache } = await open(server.url)
    const fill = async () => {
      for (let key = 0; key < 100; key += 1)
        await cache.put('a', `${key}`, 'x'.repeat(100_000), 60_000)
    }
    await expect(fill()).rejects.toMatchObject(failure('limit-exceeded', /out of memory/))
    expect((await cache.read('a', '0')).value).toHaveLength(100_000)
  })

  it('a frozen server ends a call at its deadline, and a watch warns', async () => {
    await using server = await memcachedServer()
    const { cache, warnings } = await open(server.url)
    await cache.put('prices', 'tea', '4', 60_000)
    await server.pause()
    const stop = cache.watch('prices', () => {})
    await expect(cache.put('prices', 'tea', '5', 60_000)).rejects.toMatchObject({
      outcome: 'unknown',
    })
    await expect.poll(() => warnings.join(), patiently).toContain('the watch for invalidations')
    stop()
  })
})

engineSuite('memcached', 'several memcached servers', () => {
  it('LM-4: keys are spread, and the loss of a server fails only its own', async () => {
    await using one = await memcachedServer()
    await using other = await memcachedServer()
    const addresses = [one, other].map(({ port }) => `127.0.0.1:${port}`)
    const [writer, reader] = [await open(addresses), await open(addresses.toReversed().join(', '))]
    await expectToWork(writer)
    const keys = Array.from({ length: 40 }, (_, index) => `key-${index}`)
    for (const key of keys) await writer.cache.put('a', key, key, 60_000)
    const values = (stores: typeof reader) =>
      Promise.all(
        keys.map((key) =>
          stores.cache.read('a', key).then(
            ({ value }) => value,
            () => 'failed',
          ),
        ),
      )
    expect(await values(reader)).toEqual(keys)
    const onOne = await values(await open(one.url))
    expect(new Set(onOne.map((value) => typeof value))).toEqual(new Set(['string', 'undefined']))
    await other.kill()
    expect(await values(reader)).toEqual(onOne.map((value) => value ?? 'failed'))
    await expect(writer.cache.drop('a', keys)).rejects.toMatchObject({ outcome: 'unknown' })
  })
})
