/** The AWS client against answers that MinIO does not give on demand, in the form of Amazon's API reference. */
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { inspect } from 'node:util'
import { describe, expect, it, onTestFinished } from 'vitest'
import { lock } from '../../../src/api/coordination.ts'
import { fencedObject, s3 } from '../../../src/api/drivers/s3.ts'
import { holdfast } from '../../../src/index.ts'
import { freePort } from '../../../src/testing/engines/ports.ts'
import { s3Client } from './client.ts'

type Fault = (response: ServerResponse, request: IncomingMessage) => unknown

const error =
  (status: number, code: string, more = ''): Fault =>
  (response) =>
    response
      .writeHead(status)
      .end(`<Error><Code>${code}</Code><Message>why</Message>${more}</Error>`)
const denied = error(403, 'AccessDenied')
const silent: Fault = () => {}
const stalled: Fault = (response) =>
  response.writeHead(200, { etag: '"1"', 'content-length': 9 }).write('{')
const reset: Fault = (response) => response.destroy()
const byte = Uint8Array.of(1)

/** A bucket whose user lacks `s3:ListBucket` for reads. Each request first takes the next fault of its method. */
async function bucket(timeoutMs = 60_000) {
  const objects = new Map<string, { body: string; etag: string }>()
  const faults = { GET: [] as Fault[], PUT: [] as Fault[], DELETE: [] as Fault[] }
  const unreadable = new Set<string>()
  let writes = 0
  const server = createServer(async (request, response) => {
    const body = await text(request)
    const { pathname, searchParams } = new URL(request.url ?? '', 'http://host')
    const key = pathname.slice('/shop/'.length)
    const found = objects.get(key)
    const fault = faults[request.method as keyof typeof faults].shift()
    if (fault) return fault(response, request)
    const prefix = searchParams.get('prefix')
    if (prefix !== null) {
      const listed = objects.has(prefix) ? `<Contents><Key>${prefix}</Key></Contents>` : ''
      return response.end(`<ListBucketResult>${listed}</ListBucketResult>`)
    }
    if (request.method === 'GET') {
      if (!found || unreadable.has(key)) return denied(response, request)
      return response.writeHead(200, { etag: found.etag }).end(found.body)
    }
    if (request.headers['if-match'] !== found?.etag)
      return error(412, 'PreconditionFailed')(response, request)
    const etag = `"${++writes}"`
    objects.set(key, { body, etag })
    return response.writeHead(200, { etag }).end()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const client = s3Client(`http://key:secret@127.0.0.1:${(server.address() as AddressInfo).port}`)
  const driver = s3(client, { bucket: 'shop', timeoutMs, transferTimeoutMs: timeoutMs })
  const node = holdfast({ namespace: 'shop', leases: driver, observe: [] })
  onTestFinished(async () => {
    await node.stop()
    server.close().closeAllConnections()
  })
  return {
    objects,
    faults,
    unreadable,
    node,
    store: await driver.objectStore(),
    files: await driver.fileSource(),
    reports: lock(node, 'report', { ttlMs: 60_000 }),
    fenced: (token: bigint) =>
      fencedObject(client, { bucket: 'shop', key: 'prices', token, timeoutMs }),
  }
}

const times = (count: number, fault: Fault) => Array.from({ length: count }, () => fault)
const failure = (code: string, outcome: string, words: string) => ({
  code,
  outcome,
  message: expect.stringContaining(words),
})

it.each([
  [
    403,
    'AccessDenied',
    failure('configuration', 'invalid', 'expected the permission s3:PutObject'),
  ],
  [403, 'InvalidAccessKeyId', failure('configuration', 'invalid', 'InvalidAccessKeyId')],
  [301, 'PermanentRedirect', failure('configuration', 'invalid', 'expected the region')],
  [404, 'NoSuchBucket', failure('configuration', 'invalid', 'bucket "shop"')],
  [400, 'EntityTooLarge', failure('limit-exceeded', 'not-applied', 'EntityTooLarge')],
  [403, 'QuotaExceeded', failure('limit-exceeded', 'not-applied', 'QuotaExceeded')],
  [507, 'XMinioStorageFull', failure('limit-exceeded', 'not-applied', 'StorageFull')],
  [503, 'SlowDown', failure('unavailable', 'not-applied', 'throttling')],
  [400, 'RequestTimeout', failure('unavailable', 'not-applied', 'RequestTimeout')],
  [409, 'ConditionalRequestConflict', failure('busy', 'not-applied', 'Conflict')],
  [400, 'KeyTooLongError', failure('invalid-argument', 'invalid', 'KeyTooLong')],
  [500, 'InternalError', failure('outcome-unknown', 'unknown', 'may have been applied')],
])('G-8: a write that always gets %i %s', async (status, code, expected) => {
  const { faults, store } = await bucket()
  faults.PUT.push(...times(20, error(status, code)))
  await expect(store.create('a', byte)).rejects.toMatchObject(expected)
})

it('G-8: a refusal after a lost answer is an unknown outcome, and a failed read never is', async () => {
  const { faults, store } = await bucket()
  faults.PUT.push(reset, ...times(2, error(503, 'SlowDown')))
  await expect(store.create('a', byte)).rejects.toMatchObject({ outcome: 'unknown' })
  faults.GET.push(...times(3, reset))
  await expect(store.get('a')).rejects.toMatchObject({ outcome: 'not-applied' })
})

it('G-8: a write that never connected was not applied, although the client retried it', async () => {
  const store = await s3(`http://key:secret@127.0.0.1:${await freePort()}/shop`).objectStore()
  await expect(store.create('a', byte)).rejects.toMatchObject(
    failure('unavailable', 'not-applied', 'ECONNREFUSED'),
  )
})

it('a request is signed again after the store has refused its time', async () => {
  const { faults, store } = await bucket()
  const skewed = error(403, 'RequestTimeTooSkewed')
  faults.PUT.push(skewed)
  expect(await store.create('a', byte)).toBe(true)
  faults.GET.push(skewed)
  expect(await store.get('a')).toHaveLength(1)
  faults.PUT.push(...times(20, skewed))
  await expect(store.create('b', byte)).rejects.toMatchObject(
    failure('configuration', 'invalid', 'synchronize the clock'),
  )
})

it('G-8: a write over TLS to a port without TLS was not applied', async () => {
  const server = createServer()
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const { port } = server.address() as AddressInfo
  const store = await s3(`https://key:secret@127.0.0.1:${port}/shop`).objectStore()
  await expect(store.create('a', byte)).rejects.toMatchObject(
    failure('unavailable', 'not-applied', 'use http://'),
  )
})

it('an error does not show the session token that S3 quotes', async () => {
  const { faults, store } = await bucket()
  faults.GET.push(error(400, 'ExpiredToken', '<Token-0>only-for-this-test</Token-0>'))
  const heard = await store.get('a').catch((thrown: unknown) => thrown)
  expect(heard).toMatchObject({ code: 'configuration' })
  expect(inspect(heard, { depth: 8, showHidden: true })).not.toMatch(
    /only-for-this-test|Signature=/,
  )
})

it('LK-4: conflicts neither fail a write nor lose a lock', async () => {
  const { faults, store, node } = await bucket()
  const leases = await node.port('leases')
  const conflicts = () => faults.PUT.push(...times(3, error(409, 'ConditionalRequestConflict')))
  conflicts()
  expect([await store.create('a', byte), await store.create('a', byte)]).toEqual([true, false])
  conflicts()
  const { lease } = await leases.acquire({ name: 'a', ttlMs: 60_000, attemptId: 'one' })
  if (!lease) throw new Error('the name is free')
  conflicts()
  const renewed = await leases.renew(lease, 60_000)
  conflicts()
  expect(await leases.release(renewed)).toEqual({ held: true })
})

describe.each([
  ['before its answer', silent],
  ['in the body of its answer', stalled],
])('a store that stops %s', (_, fault) => {
  it('misses the deadline of every kind of call', async () => {
    const { faults, store, files, reports, fenced, node } = await bucket(1_500)
    // Each of these probes the bucket first.
    await Promise.all([node.port('leases'), fenced(1n).get(), store.create('first', byte)])
    faults.GET.push(...times(5, fault))
    faults.PUT.push(silent)
    faults.DELETE.push(silent)
    const reads = [
      reports.tryAcquire('monday'),
      fenced(1n).get(),
      store.get('a'),
      store.list('a')[Symbol.asyncIterator]().next(),
      files.read({ path: 'a', sizeBytes: 9, revision: '"1"' }, 0, 9),
    ]
    const late = (outcome: string) => ({
      reason: failure('deadline-exceeded', outcome, 'within 1500 ms'),
    })
    expect(
      await Promise.allSettled([...reads, store.create('a', byte), store.delete('a')]),
    ).toMatchObject([...reads.map(() => late('not-applied')), late('unknown'), late('unknown')])
  })
})

describe('where a missing key is denied', () => {
  it('locks, fences and reads work, also after a lifecycle rule has deleted the probe', async () => {
    const { objects, reports, fenced, store } = await bucket()
    expect(await reports.run('monday', () => 1)).toBe(1)
    objects.clear()
    expect(await reports.run('tuesday', () => 2)).toBe(2)
    expect(await fenced(1n).get()).toBeUndefined()
    await fenced(2n).set('new')
    await expect(fenced(1n).set('old')).rejects.toMatchObject({ code: 'lease-lost' })
    expect(await store.get('absent')).toBeUndefined()
  })

  it('a real denial is not taken for a missing key', async () => {
    const { objects, unreadable, reports, fenced, store, node } = await bucket()
    const leases = await node.port('leases')
    await reports.run('monday', () => {})
    await fenced(1n).set('old')
    const refused = failure('configuration', 'invalid', 's3:GetObject')
    for (const key of objects.keys()) if (!key.includes('probe')) unreadable.add(key)
    await expect(reports.tryAcquire('monday')).rejects.toMatchObject(refused)
    await expect(fenced(2n).get()).rejects.toMatchObject(refused)
    await expect(store.get('prices')).rejects.toMatchObject(refused)
    for (const key of objects.keys()) unreadable.add(key)
    await expect(leases.read('any')).rejects.toMatchObject(refused)
  })
})

it('a lock object that another program has written is named', async () => {
  const { objects, reports } = await bucket()
  await reports.run('monday', () => {})
  for (const object of objects.values()) object.body = 'hello'
  await expect(reports.tryAcquire('monday')).rejects.toMatchObject(
    failure('corrupt-data', 'invalid', 'is not a lock'),
  )
})
