/** What holds for every lock that is shared with another library. */
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { lock } from '../../../../src/api/coordination.ts'
import { holdfast } from '../../../../src/index.ts'
import { type Peer, startProcess, ttlMs } from './peers.ts'

export async function heldKeys(locks): Promise<string[]> {
  const keys: string[] = []
  for await (const { key } of locks.list()) keys.push(key)
  return keys.toSorted()
}

const isPendingAfter = (ms: number, promise: Promise<unknown>): Promise<boolean> =>
  Promise.race([promise.then(() => false), sleep(ms, true)])

export function existingLockCases({
  driver,
  format,
  template,
  startServer,
  startPeer,
  login = {},
}) {
  const existing = { order: { format, key: template } }
  const hasQueue = format !== 'redisson'
  const options = { ttlMs, fence: hasQueue }
  const nameOf = (key: string | number): string => template.replace('{key}', () => key)
  let server: { url: string; stop(): Promise<void> }
  let folder: string
  let peer: Peer

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'holdfast-peer-'))
    server = await startServer()
    peer = await startPeer(server.url, folder)
  }, 120_000)
  afterAll(async () => {
    await peer?.kill()
    await server?.stop()
    await rm(folder, { recursive: true })
  })

  function open(overrides = {}) {
    const node = holdfast({ namespace: 'shop', leases: driver(server.url, { ...login, existing }) })
    onTestFinished(() => node.stop())
    return { node, orders: lock(node, 'order', { ...options, ...overrides }) }
  }

  test('no increment of a contended counter is lost', async () => {
    const file = join(folder, 'counter')
    await writeFile(file, '0')
    const seen: number[] = []
    async function increment(): Promise<void> {
      const count = Number(await readFile(file, 'utf8'))
      seen.push(count)
      await sleep(2)
      await writeFile(file, String(count + 1))
    }
    // Each side goes on until both have had their turns, so neither may starve.
    let peerTurns = 0
    async function repeat(turn: () => Promise<unknown>): Promise<void> {
      while (peerTurns < 40 || seen.length < 40) await turn()
    }
    const [first, second] = [open().orders, open().orders]
    await Promise.all([
      ...[first, first, second].map((orders) => repeat(() => orders.run('counter', increment))),
      repeat(async () => {
        await peer.increment(nameOf('counter'), file)
        peerTurns += 1
      }),
    ])
    expect(Number(await readFile(file, 'utf8'))).toBe(seen.length + peerTurns)
  }, 120_000)

  test.each(['a:b', '{eu}:7', '订单 七', 42, 'x/y', '$&%2F*.'])(
    'both sides exclude and wake each other on the key %s',
    async (key) => {
      // Redisson sleeps for the holder's TTL unless it is woken.
      const { orders } = open({ ttlMs: hasQueue ? ttlMs : 600_000 })
      const held = await orders.acquire(key)
      const theirs = peer.lock(nameOf(key))
      expect(await isPendingAfter(300, theirs)).toBe(true)
      await held.release()
      await theirs
      expect(await orders.tryAcquire(key)).toBeUndefined()
      expect(await heldKeys(orders)).toEqual([String(key)])
      const ours = orders.acquire(key)
      await peer.unlock(nameOf(key))
      expect(await (await ours).release()).toBe(true)
    },
  )

  test('a release by the peer wakes a waiter that does not poll', async () => {
    const store = await open().node.port('leases')
    await peer.lock(nameOf('wake'))
    let wakes = 0
    const line = { fair: false, wake: () => void wakes++ }
    const request = { name: 'lock/order/wake', attemptId: 'a', holder: 'me', ttlMs, line }
    expect((await store.acquire(request)).lease).toBeUndefined()
    expect(await store.read(request.name)).toMatchObject([
      { holder: expect.stringContaining(format) },
    ])
    expect(await store.inspection.waiters(request.name)).toMatchObject(
      hasQueue ? [{ holder: 'me' }] : [],
    )
    await sleep(1_000) // A new subscription also wakes it.
    wakes = 0
    await peer.unlock(nameOf('wake'))
    await expect.poll(() => wakes, { timeout: 10_000 }).toBeGreaterThan(0)
    expect(await store.release((await store.acquire(request)).lease)).toEqual({ held: true })
  })

  test('Holdfast keeps the lock beyond its TTL, until it is killed', async () => {
    const settings = { driver: driver.name, url: server.url, existing, options, key: 'ours' }
    const script = join(import.meta.dirname, 'holder.live-child.mjs')
    const holder = startProcess(process.execPath, [script, JSON.stringify(settings)])
    onTestFinished(() => holder.kill())
    await holder.nextLine()
    const theirs = peer.lock(nameOf('ours'))
    expect(await isPendingAfter(2 * ttlMs, theirs)).toBe(true)
    await holder.kill()
    await theirs
    await peer.unlock(nameOf('ours'))
  }, 60_000)

  test('reentrant calls enter, and a deadlock between Holdfast processes is found', async () => {
    let holders = 0
    const cross = (first: number, second: number) => {
      const { orders } = open({ reentrant: true })
      return orders.run(first, async () => {
        await orders.run(first, () => void holders++)
        await expect.poll(() => holders, { timeout: 10_000 }).toBe(2)
        return orders.run(second, () => 'ran', { waitMs: 30_000 }).catch(({ code }) => code)
      })
    }
    expect((await Promise.all([cross(1, 2), cross(2, 1)])).toSorted()).toEqual(['deadlock', 'ran'])
  }, 60_000)

  test('evict takes the lock from the peer', async () => {
    const { orders } = open()
    await peer.lock(nameOf('stuck'))
    expect(await orders.inspect('stuck')).toMatchObject({
      holders: [{ holder: expect.stringContaining(format) }],
    })
    expect([await orders.evict('stuck'), await orders.evict('stuck')]).toEqual([true, false])
    expect(await orders.run('stuck', () => 'ran', { waitMs: 5_000 })).toBe('ran')
  })

  test('the peer keeps the lock beyond its TTL, until it is killed', async () => {
    await peer.lock(nameOf('theirs'))
    const ours = open().orders.acquire('theirs')
    expect(await isPendingAfter(2 * ttlMs, ours)).toBe(true)
    await peer.kill()
    expect(await (await ours).release()).toBe(true)
  }, 60_000)
}
