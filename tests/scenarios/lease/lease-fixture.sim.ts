/**
 * The fixture of the lease primitive's unit tests: virtual time, the real SQLite store, and a bad connection to it. The
 * store can be out of reach, and its answers can get lost after the request took effect. Nothing here invents an answer.
 */

import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import { inVirtualTime } from '../../../src/api/testing/simulator/node.ts'
import { OutcomeUnknownError, UnavailableError } from '../../../src/core/errors/errors.ts'
import type { LeaseStore } from '../../../src/core/ports/lease-store.ts'
import {
  type HeldLease,
  type LeaseHolder,
  type LeaseHolderOptions,
  leaseHolder,
  type TryAcquireOptions,
} from '../../../src/core/primitives/lease/lease-holder.ts'
import { openSqliteStores } from '../../../src/drivers/sqlite/stores.ts'

export interface LeaseFixture {
  readonly runtime: Runtime
  readonly store: LeaseStore
  readonly connection: Connection
  readonly holder: LeaseHolder
  /** Another holder at the same store, as another process has it. */
  another(options?: Partial<LeaseHolderOptions>): LeaseHolder
  passMs(durationMs: number): Promise<void>
  /** Takes `name` with `holder`. */
  take(options?: TryAcquireOptions): Promise<HeldLease | undefined>
}

export const name: string = 'orders'
export const ttlMs: number = 3_000

export function withLeases(
  body: (fixture: LeaseFixture) => Promise<void>,
  options: Partial<LeaseHolderOptions> = {},
): () => Promise<void> {
  return () =>
    inVirtualTime(async (_world, runtime) => {
      const stores = await openLeaseStores(runtime)
      const connection = badConnection()
      const store = behind(stores.leases, connection)
      const another = (more: Partial<LeaseHolderOptions> = {}): LeaseHolder =>
        leaseHolder(runtime, store, { ttlMs, ...options, ...more })
      const holder = another()
      await body({
        runtime,
        store,
        connection,
        holder,
        another,
        passMs: (durationMs) => sleep(runtime.timers, durationMs),
        take: (given) => holder.tryAcquire(name, given),
      })
      await stores.close()
    })
}

export function openLeaseStores(runtime: Runtime): ReturnType<typeof openSqliteStores> {
  const path = '/leases.db'
  return openSqliteStores({ runtime, path, namespace: 'test', durability: 'relaxed' })
}

export async function taken(lease: Promise<HeldLease | undefined>): Promise<HeldLease> {
  const held = await lease
  if (held === undefined) throw new Error('the lease was refused')
  return held
}

export type Method = 'acquire' | 'renew' | 'release' | 'withdraw'

export interface Connection {
  /** Requests do not arrive while true. */
  isDown: boolean
  /** How many of the next answers of a method get lost after the request took effect. */
  readonly lost: Partial<Record<Method, number>>
  /** How many of the next requests of a method get lost on their way. The caller cannot tell that from a lost answer. */
  readonly dropped: Partial<Record<Method, number>>
  /** Answers of a method are held back until this resolves. */
  readonly held: Partial<Record<Method, Promise<void>>>
  /** Every request that arrived, in order. */
  readonly arrived: Method[]
}

function badConnection(): Connection {
  return { isDown: false, lost: {}, dropped: {}, held: {}, arrived: [] }
}

function behind(store: LeaseStore, connection: Connection): LeaseStore {
  async function through<Value>(method: Method, request: () => Promise<Value>): Promise<Value> {
    if (connection.isDown) throw new UnavailableError('the store is out of reach')
    const drops = connection.dropped[method] ?? 0
    if (drops > 0) {
      connection.dropped[method] = drops - 1
      throw new OutcomeUnknownError('the request got lost')
    }
    connection.arrived.push(method)
    const result = await request()
    await connection.held[method]
    const losses = connection.lost[method] ?? 0
    if (losses > 0) {
      connection.lost[method] = losses - 1
      throw new OutcomeUnknownError('the answer got lost')
    }
    return result
  }
  return {
    ...store,
    acquire: (request) => through('acquire', () => store.acquire(request)),
    renew: (lease, forMs) => through('renew', () => store.renew(lease, forMs)),
    release: (lease, next) => through('release', () => store.release(lease, next)),
    withdraw: (of, attemptId) => through('withdraw', () => store.withdraw(of, attemptId)),
  }
}
