/** The fence at real resources: a Redis, an HTTP service of two nodes, an object in S3. */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { fenceHeaders, httpFence } from 'holdfast/coordination'
import { fencedCommands, type KeyCommand, type RedisScripting, redis } from 'holdfast/drivers/redis'
import { fencedObject, type S3Client } from 'holdfast/drivers/s3'
import { sqlite } from 'holdfast/drivers/sqlite'
import { engineSuiteWith, redisServer, s3Server } from 'holdfast/testing/engines'
import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { describe, expect, onTestFinished, test } from 'vitest'
import { s3Client } from '../../../drivers/s3/client.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
/** As floating-point numbers these two are equal. */
const [older, newer] = [2n ** 62n, 2n ** 62n + 1n]
const lost = { code: 'lease-lost', outcome: 'not-applied' }

engineSuite('redis', 'the fence in Redis', () => {
  test('LK-1: an old token runs no command once a newer one has read, with both clients', async () => {
    await using server = await redisServer()
    const io = new Redis(server.url, { keyPrefix: 'io:' })
    const other = await createClient({ url: server.url }).connect()
    for (const client of [io, other] satisfies RedisScripting[]) {
      const run = (token: bigint, ...commands: KeyCommand[]) =>
        fencedCommands(client, { key: 'fence', token }, commands)
      expect(await run(9n, ['GET', 'n'], ['INCRBY', 'n', 2])).toEqual([null, 2])
      expect(await run(older, ['SET', 'cart', 'soap'])).toEqual(['OK'])
      expect(await run(newer, ['GET', 'cart'])).toEqual(['soap'])
      await expect(run(older, ['SET', 'cart', 'late'])).rejects.toMatchObject(lost)
      await expect(run(newer, ['INCR', 'n'], ['LPUSH', 'cart', 1])).rejects.toMatchObject({
        outcome: 'unknown',
      })
      await expect(run(newer, ['INCR', 'n'], ['DEL', 'fence'])).rejects.toThrow(
        'expected a key other',
      )
      const onData = fencedCommands(client, { key: 'n', token: newer }, [['DEL', 'cart']])
      await expect(onData).rejects.toMatchObject({ outcome: 'invalid' })
      expect([await client.get('cart'), await client.get('n')]).toEqual(['soap', '3'])
    }
    io.disconnect()
    other.destroy()
  })

  test('an HTTP fence refuses to start on records that can forget a token', async () => {
    await using server = await redisServer()
    const otherwise = redis(new Redis(server.url, { lazyConnect: true }))
    await using node = holdfast({ namespace: 'test', otherwise })
    httpFence(node, 'report', { ttlMs: 10_000 })
    await expect(node.start()).rejects.toThrow('the fence "report" needs records that are never')
  })
})

describe('the fence over HTTP', () => {
  /** Two servers with a node each. A handler takes as many milliseconds as the body says. */
  async function service() {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-fence-'))
    onTestFinished(() => rmSync(folder, { recursive: true }))
    const [begun, written]: [bigint[], bigint[]] = [[], []]
    async function replica() {
      const node = holdfast({ namespace: 'test', otherwise: sqlite(join(folder, 'fence.db')) })
      const fence = httpFence(node, 'report', { ttlMs: 60_000 })
      const server = createServer(async (request, response) => {
        const refusal = await fence.handle(String(request.url), request, async ({ token }) => {
          begun.push(token)
          await sleep(Number(await text(request)))
          written.push(token)
          return undefined
        })
        response.writeHead(refusal?.status ?? 200).end(await refusal?.text())
      })
      await Promise.all([node.start(), once(server.listen(0, '127.0.0.1'), 'listening')])
      onTestFinished(() => node.stop().finally(() => server.close()))
      const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
      const put = async (headers: Record<string, string>, body = '0', path = '/a') =>
        (await fetch(url + path, { method: 'PUT', headers, body })).status
      return { node, put }
    }
    return { begun, written, one: await replica(), two: await replica() }
  }

  test('LK-1: an old request that has passed ends before a newer one begins; later it is refused', async () => {
    const { begun, written, one, two } = await service()
    const slow = one.put(fenceHeaders({ token: older }), '500')
    await expect.poll(() => begun, { timeout: 60_000 }).toEqual([older])
    expect([await two.put(fenceHeaders({ token: newer })), await slow]).toEqual([200, 200])
    expect(await one.put(fenceHeaders({ token: older }))).toBe(412)
    expect(await one.put(fenceHeaders({ token: newer }))).toBe(200)
    expect(written).toEqual([older, newer, newer])
    expect(await one.put(fenceHeaders({ token: older }), '0', '/b')).toBe(200)
  })

  test('no handler runs without a token, with a malformed one, or without the store', async () => {
    const { begun, one } = await service()
    expect(await one.put({})).toBe(428)
    for (const token of ['', '0', '-1', '0x10', '1e3', '1, 2', String(2n ** 63n)]) {
      expect(await one.put({ 'Fencing-Token': token }), token).toBe(400)
    }
    await one.node.stop()
    expect(await one.put(fenceHeaders({ token: newer }))).toBe(503)
    expect(begun).toEqual([])
  })
})

engineSuite('s3', 'the fence in S3', () => {
  test('LK-1: a holder that stands still between its check and its write is refused', async () => {
    await using server = await s3Server()
    const client = s3Client(server.url)
    const place = { bucket: 'holdfast', key: 'manifest' }
    const successor = fencedObject(client, { ...place, token: newer })
    const first = fencedObject(client, { ...place, token: older })
    expect(await first.get()).toBeUndefined()
    await first.set('one')
    const paused: S3Client = {
      getObject: (input) => client.getObject(input),
      putObject: (input) => successor.get().then(() => client.putObject(input)),
    }
    await expect(
      fencedObject(paused, { ...place, token: older }).set('late'),
    ).rejects.toMatchObject(lost)
    expect(await successor.get()).toBe('one')
    await successor.set('')
    expect(await successor.get()).toBe('')

    await client.putObject({ Bucket: 'holdfast', Key: 'manifest', Body: 'of somebody else' })
    await expect(successor.set('two')).rejects.toMatchObject({ code: 'corrupt-data' })
  })
})
