import { describe, expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { ClosedError, LeaseLostError } from '../../../../src/core/errors/errors.ts'
import type { Driver } from '../../../../src/core/ports/driver.ts'
import type { LeaseCapabilities } from '../../../../src/core/ports/lease-store.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { election } from '../../../../src/features/coordination/election/election.ts'
import { lock } from '../../../../src/features/coordination/lock/lock.ts'
import type { Permit, Rights } from '../../../../src/features/coordination/lock/types.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const ttlMs = 3_000

async function keysOf(permits: Rights<Permit>): Promise<string[]> {
  const keys: string[] = []
  for await (const { key } of permits.list()) keys.push(key)
  return keys.sort()
}

describe('lock', () => {
  it(
    'a second holder waits, or is refused when it does not want to',
    withNode(async ({ node }) => {
      const invoices = lock(node, 'invoice', { ttlMs })
      const held = await invoices.acquire('42')
      expect(await invoices.tryAcquire('42')).toBeUndefined()
      expect(await invoices.tryAcquire('42', { waitMs: 100 })).toBeUndefined()
      const waiting = invoices.acquire('42')
      await sleep(node.runtime.timers, 5 * ttlMs)
      expect(await held.release()).toBe(true)
      expect((await waiting).token).toBeGreaterThan(held.token)
      expect((await invoices.tryAcquire('43'))?.key).toBe('43')
    }),
  )

  it(
    'LK-9: run releases when the work throws, and passes the error on',
    withNode(async ({ node }) => {
      const invoices = lock(node, 'invoice', { ttlMs })
      const failing = invoices.run('42', () => {
        throw new RangeError('the work failed')
      })
      await expect(failing).rejects.toThrow(RangeError)
      expect(await invoices.run('42', ({ key }) => key)).toBe('42')
    }),
  )

  it(
    'LK-7: two flows of one process exclude each other',
    withNode(async ({ node }) => {
      let inside = 0
      let insideMax = 0
      const flow = (): Promise<void> =>
        lock(node, 'invoice', { ttlMs }).run('42', async () => {
          inside += 1
          insideMax = Math.max(insideMax, inside)
          await sleep(node.runtime.timers, 100)
          inside -= 1
        })
      await Promise.all([flow(), flow(), flow(), flow()])
      expect(insideMax).toBe(1)
    }),
  )

  it(
    'names and keys with slashes never meet',
    withNode(async ({ node }) => {
      await lock(node, 'a/b', { ttlMs }).acquire('c')
      expect(await lock(node, 'a', { ttlMs }).tryAcquire('b/c')).toBeDefined()
    }),
  )

  it(
    'LK-10: locks are listed with their holders, however many there are',
    withNode(async ({ node }) => {
      const seats = lock(node, 'seat', { ttlMs })
      await lock(node, 'other', { ttlMs }).acquire('1')
      await Promise.all(Array.from({ length: 250 }, (_, index) => seats.acquire(`${1000 + index}`)))
      const keys = await keysOf(seats)
      expect(keys).toHaveLength(250)
      expect(keys[0]).toBe('1000')
      for await (const { holder, remainingMs } of seats.list()) {
        expect(holder).toContain('/')
        expect(remainingMs).toBeGreaterThan(0)
        break
      }
    }),
  )

  it(
    'LK-10: an evicted holder hears of it, and so does who listens to the node',
    withNode(async ({ node, another }) => {
      const lost: string[] = []
      node.on('leaseLost', ({ name, key }) => void lost.push(`${name} ${key}`))
      const held = await lock(node, 'invoice', { ttlMs }).acquire('42')
      const operator = another()
      const invoices = lock(operator, 'invoice', { ttlMs })
      expect(await invoices.evict('42')).toBe(true)
      expect(await invoices.evict('42')).toBe(false)
      expect((await invoices.acquire('42')).token).toBeGreaterThan(held.token)
      await sleep(node.runtime.timers, ttlMs)
      expect(held.signal.aborted).toBe(true)
      expect(await held.release()).toBe(false)
      expect(lost).toEqual(['invoice 42'])
      await operator.stop()
    }),
  )

  it(
    'LK-10: who evicts a holder of its own process follows at once',
    withNode(async ({ node }) => {
      const invoices = lock(node, 'invoice', { ttlMs })
      const held = await invoices.acquire('42')
      await invoices.evict('42')
      const startMs = node.runtime.clock.monotonicMs()
      expect((await invoices.acquire('42')).token).toBeGreaterThan(held.token)
      expect(node.runtime.clock.monotonicMs() - startMs).toBeLessThan(100)
      expect(held.isHeld()).toBe(false)
    }),
  )

  it(
    'stopping the node ends waits and releases what is held',
    withNode(async ({ node, another }) => {
      const other = another()
      const invoices = lock(other, 'invoice', { ttlMs })
      const held = await invoices.acquire('42')
      const waiting = invoices.acquire('42')
      const ended = expect(waiting).rejects.toMatchObject({ code: 'closed' })
      await other.stop()
      await ended
      expect(held.signal.aborted).toBe(true)
      expect(await lock(node, 'invoice', { ttlMs }).tryAcquire('42')).toBeDefined()
      await expect(invoices.acquire('43')).rejects.toMatchObject({ code: 'closed' })
    }),
  )
})

describe('entering again', () => {
  it(
    'LK-2, LK-7: is asked for, keeps the token, and is counted',
    withNode(async ({ node }) => {
      const invoices = lock(node, 'invoice', { ttlMs })
      const outer = await invoices.acquire('a')
      const inner = outer.reenter()
      expect(inner.token).toBe(outer.token)
      expect(await inner.release()).toBe(true)
      // Releasing the same entry twice must not take away somebody else's.
      expect(await inner.release()).toBe(true)
      await inner[Symbol.asyncDispose]()
      expect(inner.isHeld()).toBe(false)
      expect(inner.signal.reason).toBeInstanceOf(ClosedError)
      expect(outer.isHeld()).toBe(true)
      expect(outer.signal.aborted).toBe(false)

      const another = outer.reenter()
      expect(await outer.release()).toBe(true)
      expect(another.isHeld()).toBe(true)
      expect(await invoices.tryAcquire('a')).toBeUndefined()
      expect(() => outer.reenter()).toThrow(ClosedError)
      await another[Symbol.asyncDispose]()
      expect(await keysOf(invoices)).toEqual([])
    }),
  )

  it(
    'LK-3: losing the lock ends every entry',
    withNode(async ({ node }) => {
      const invoices = lock(node, 'invoice', { ttlMs })
      const outer = await invoices.acquire('a')
      const inner = outer.reenter()
      const signals = [outer.signal, inner.signal]
      await invoices.evict('a')
      await sleep(node.runtime.timers, ttlMs)
      for (const { reason } of signals) expect(reason).toBeInstanceOf(LeaseLostError)
      expect(inner.remainingMs()).toBe(0)
      expect(() => inner.reenter()).toThrow(LeaseLostError)
      expect([await inner.release(), await outer.release()]).toEqual([false, false])
    }),
  )
})

describe('several keys', () => {
  it(
    'LK-10: are taken in one order, so that opposite orders do not deadlock',
    withNode(async ({ node }) => {
      const accounts = lock(node, 'account', { ttlMs })
      let done = 0
      const flow = async (keys: string[]): Promise<void> => {
        const all = await accounts.acquireAll(keys)
        expect(all.isHeld()).toBe(true)
        expect([...all.held.keys()]).toEqual(Array.from(new Set(keys)).sort())
        await sleep(node.runtime.timers, 50)
        expect(await all.release()).toBe(true)
        done += 1
      }
      await Promise.all([flow(['a', 'b', 'c']), flow(['c', 'b', 'a']), flow(['b', 'a', 'b'])])
      expect(done).toBe(3)
      expect(await keysOf(accounts)).toEqual([])
    }),
  )

  it(
    'LK-10: all or none: what was taken is given back when one cannot be had',
    withNode(async ({ node }) => {
      const accounts = lock(node, 'account', { ttlMs })
      await accounts.acquire('b')
      const cancel = new AbortController()
      const waiting = accounts.acquireAll(['a', 'b'], { signal: cancel.signal })
      const cancelled = expect(waiting).rejects.toMatchObject({ code: 'cancelled' })
      await sleep(node.runtime.timers, 500)
      expect(await keysOf(accounts)).toEqual(['a', 'b'])
      cancel.abort()
      await cancelled
      expect(await keysOf(accounts)).toEqual(['b'])
    }),
  )

  it(
    'the loss of one is the loss of the set',
    withNode(async ({ node }) => {
      const accounts = lock(node, 'account', { ttlMs })
      const all = await accounts.acquireAll(['a', 'b'])
      const { signal } = all
      await accounts.evict('b')
      await sleep(node.runtime.timers, ttlMs)
      expect(signal.reason).toBeInstanceOf(LeaseLostError)
      expect(all.isHeld()).toBe(false)
      expect(all.remainingMs()).toBe(0)
      expect(await all.release()).toBe(false)
      expect(await keysOf(accounts)).toEqual([])
    }),
  )
})

describe('an engine that cannot promise it', () => {
  /** The same engine, with less to offer. */
  function lesser(base: Driver<'leases'>, less: Partial<LeaseCapabilities>): Driver<'leases'> {
    return {
      ...base,
      async open(context) {
        const { leases, close } = await base.open(context)
        const { inspection: _, ...bare } = leases
        return { leases: { ...bare, capabilities: { ...leases.capabilities, ...less } }, close }
      },
    }
  }

  it(
    'G-7: is refused by name at start, unless the lock needs less',
    withNode(async ({ another }) => {
      const base = sqlite('/lesser.db')
      const refusal = async (
        less: Partial<LeaseCapabilities>,
        define: (node: HoldfastNode) => unknown,
      ): Promise<string> => {
        const node = another({ leases: lesser(base, less) })
        define(node)
        const result = await node.start().then(
          () => 'started',
          (error: Error) => error.message,
        )
        await node.stop()
        return result
      }
      const none = { fencing: 'none' } as const
      expect(await refusal(none, (node) => lock(node, 'a', { ttlMs }))).toContain('fence: false')
      const lead = (node: HoldfastNode) => election(node, 'a', { ttlMs }).lead(() => {})
      expect(await refusal(none, lead)).toContain('the election "a" needs tokens')
      const unfenced = { ttlMs, fence: false } as const
      expect(await refusal(none, (node) => lock(node, 'a', unfenced))).toBe('started')
      expect(
        await refusal({ line: 'none' }, (node) => lock(node, 'a', { ttlMs, fair: true })),
      ).toContain('remove the option fair')
      expect(await refusal({ ttlMinMs: 5_000 }, (node) => lock(node, 'a', { ttlMs }))).toContain(
        'ttlMs of the lock "a" is 3000',
      )
    }),
  )

  it(
    'G-7: an engine without inspection refuses to list and to evict',
    withNode(async ({ another }) => {
      const node = another({ leases: lesser(sqlite('/lesser.db'), {}) })
      const refused = { code: 'capability-missing' }
      await expect(keysOf(lock(node, 'a', { ttlMs }))).rejects.toMatchObject(refused)
      await expect(lock(node, 'a', { ttlMs }).evict('b')).rejects.toMatchObject(refused)
      await node.stop()
    }),
  )
})
