/**
 * `LeaseStore` on Postgres. Operations on uncontended locks are batched into one statement and one commit. Every other
 * operation is one call of a SQL function.
 *
 * The batches are a fast path that may decline, for example if the name is held. The call then falls back on a function
 * of `routines/leases.sql`, which handles every case. While an old transaction keeps Postgres from removing row
 * versions (`getHorizon`), the batches use variants of their statements that are made for that.
 */

import type {
  Lease,
  LeaseAnswer,
  LeaseCapabilities,
  LeaseInspection,
  LeaseRequest,
  LeaseStore,
} from '../../core/ports/lease-store.ts'
import { createBatcher, splitOnRefusal } from '../../core/primitives/calls/batcher.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { isolateBlocked } from '../shared/connection/blocked-requests.ts'
import {
  isShared,
  requireAttempt,
  requireLeaseName,
  requireNext,
  requireRequest,
  requireTtl,
} from '../shared/lease-arguments.ts'
import { heldMsOf, toLeaseResult, toRenewedLease } from '../shared/lease-replies.ts'
import { leaseWakes } from '../shared/lease-wakes.ts'
import { scopeOf } from '../shared/names.ts'
import { leaseSweeps } from '../shared/polling/sweeps.ts'
import type { PostgresConnection } from './client.ts'
import { isLockTimeout } from './connection/local-settings.ts'
import { createWaiterHeartbeats, waitersStatement } from './lease-heartbeats.ts'
import {
  acquireLocksStatement,
  acquireNewestLocksStatement,
  leaseCalls,
  listMax,
  listStatement,
  readStatement,
  releaseLocksStatement,
  releaseNewestLocksStatement,
  sweepStatement,
  turnMs,
} from './lease-statements.ts'
import { watchHorizon } from './positions/scan-positions.ts'

const capabilities: LeaseCapabilities = {
  fencing: 'strict',
  line: 'leased',
  turnMs,
  ttlScope: 'lease',
  ttlMinMs: 10,
  ttlStepMs: 1,
  capacityMax: 100,
  shared: true,
  preventsStarvation: true,
  forgets: 'never',
  notes:
    'With an asynchronous replica a failover can lose the last leases; then tokens repeat only if the clocks of the ' +
    'machines differ by more than it took.',
}

export interface PostgresLeasesOptions {
  readonly namespace: string
  readonly runtime: Pick<Runtime, 'clock' | 'timers' | 'random'>
}

interface AcquireRow {
  readonly token: string
  readonly ms: number
  /** After a refusal: the pause for a waiter that gets no notifications. */
  readonly poll_ms?: number | null
}
interface ReleaseRow extends AcquireRow {
  readonly held: boolean
}

/** Requires the tables of `postgresStoreSchema`. */
export function postgresLeases(
  connection: PostgresConnection,
  { namespace, runtime }: PostgresLeasesOptions,
): LeaseStore {
  const { clock, timers, random } = runtime
  const getHorizon = watchHorizon(connection, clock)
  const keyOf = (name: string): string => scopeOf(namespace, name)
  const channel = `holdfast_${random.id('postgres-leases')}`
  const wakes = leaseWakes(timers, channel, (...args) => connection.listen(...args))
  const heartbeat = createWaiterHeartbeats(connection, timers, wakes, keyOf)
  /**
   * Leases that came from the full function, whose release therefore skips the fast path. This only saves a round trip.
   */
  const contended = new WeakSet<Lease>()

  const batchOptions = { sizeMax: 200, inFlightMax: 2, defer: setImmediate }
  /** Resolves to the token, or to `undefined` if `holdfast_lease_acquire` must decide. */
  const tryAcquire = createBatcher<LeaseRequest, string | undefined>({
    ...batchOptions,
    keyOf: ({ name }) => name,
    send: isolateBlocked({ timers, isLockTimeout, keyOf: ({ name }) => name, send: acquireBatch }),
  })
  async function acquireBatch(requests: readonly LeaseRequest[], lockTimeoutMs: number) {
    // Requests that waited for one locked row are retried together, and only the first can get it.
    const first = new Map(requests.toReversed().map((request) => [request.name, request]))
    const unique = [...first.values()]
    const values = [
      unique.map(({ name }) => keyOf(name)),
      unique.map(({ attemptId }) => attemptId),
      unique.map(({ holder = '' }) => holder),
      unique.map(({ ttlMs }) => ttlMs),
      lockTimeoutMs,
    ]
    type Row = { name: string; token: string }
    const statement = getHorizon() ? acquireNewestLocksStatement : acquireLocksStatement
    const rows = await connection.query<Row>(statement, values)
    const tokens = new Map(rows.map(({ name, token }) => [name, token]))
    return requests.map((request) =>
      first.get(request.name) === request ? tokens.get(keyOf(request.name)) : undefined,
    )
  }
  const tryRelease = createBatcher<Lease, boolean>({
    ...batchOptions,
    keyOf: ({ name }) => name,
    send: splitOnRefusal(async (leases) => {
      const values = [
        leases.map(({ name }) => keyOf(name)),
        leases.map(({ attemptId }) => attemptId),
        leases.map(({ token = 0n }) => token),
      ]
      const statement = getHorizon() ? releaseNewestLocksStatement : releaseLocksStatement
      const rows = await connection.query<{ name: string }>(statement, values)
      const released = new Set(rows.map(({ name }) => name))
      return leases.map(({ name }) => released.has(keyOf(name)))
    }),
  })

  /**
   * Converts a reply. After a refusal it keeps the waiter alive, and after a grant it stops listening for its wake-up.
   */
  function toResult(
    request: LeaseRequest,
    sentMs: number,
    { token, ms, poll_ms: pollMs }: AcquireRow,
    isContended: boolean,
  ): LeaseAnswer {
    const result = toLeaseResult(request, sentMs, { token: BigInt(token), ms })
    if (!result.lease) {
      const pauseMs = heartbeat(request, result.askAgainInMs)
      const polls = pollMs && request.line && !connection.isListening()
      return { askAgainInMs: polls ? Math.min(pauseMs, Math.ceil(pollMs)) : pauseMs }
    }
    wakes.forget(request.attemptId)
    if (isContended) contended.add(result.lease)
    sweep(keyOf(request.name))
    return result
  }
  const sweep = leaseSweeps(
    timers,
    () => connection.outages('the sweep of expired leases in Postgres'),
    async (after) =>
      (await connection.query<{ last: string | null }>(sweepStatement, [after]))[0]?.last,
  )

  return {
    capabilities,
    inspection: leaseInspection(connection, keyOf),

    async acquire(request) {
      requireRequest(request, capabilities)
      const { name, ttlMs, attemptId, holder = '' } = request
      const sentMs = clock.monotonicMs()
      const isSharedLease = isShared(request)
      if (!isSharedLease && !wakes.isWaiting(attemptId)) {
        const token = await tryAcquire(request)
        if (token !== undefined) return toResult(request, sentMs, { token, ms: ttlMs }, false)
      }
      const place = await wakes.registerWaiter(request)
      const waitedMs = wakes.waitedMs(attemptId, clock.monotonicMs())
      const values = [keyOf(name), attemptId, ttlMs, holder, place, channel, waitedMs]
      const [row] = isSharedLease
        ? await connection.query<AcquireRow>(leaseCalls.share, [
            ...values,
            ...sharedArguments(request),
          ])
        : await connection.query<AcquireRow>(leaseCalls.acquire, values)
      return toResult(request, sentMs, row as AcquireRow, true)
    },

    async renew(lease, ttlMs) {
      requireLeaseName(lease.name)
      requireTtl(ttlMs, capabilities)
      const { name, attemptId, token = 0n } = lease
      const sentMs = clock.monotonicMs()
      const values = [keyOf(name), attemptId, token, ttlMs]
      const [row] = await connection.urgent.query<{ ms: number }>(leaseCalls.renew, values)
      const renewed = toRenewedLease(lease, sentMs, row?.ms ?? 0)
      if (contended.has(lease)) contended.add(renewed)
      return renewed
    },

    async release(lease, next) {
      requireLeaseName(lease.name)
      if (next) requireNext(lease, next, capabilities)
      if (!next && !contended.has(lease) && (await tryRelease(lease))) return { held: true }
      const { name, attemptId, token = 0n } = lease
      const sentMs = clock.monotonicMs()
      const nextValues = next
        ? [next.attemptId, next.ttlMs, next.holder ?? '', await wakes.registerWaiter(next), channel]
        : [null, 0, '', '', '']
      if (next) wakes.waitedMs(next.attemptId, clock.monotonicMs()) // Its wait starts now.
      const kind = next && isShared(next) ? sharedArguments(next) : [null, null]
      const values = [keyOf(name), attemptId, token, ...nextValues, ...kind]
      const [row] = await connection.query<ReleaseRow>(leaseCalls.release, values)
      const { held } = row as ReleaseRow
      return next ? { held, next: toResult(next, sentMs, row as ReleaseRow, true) } : { held }
    },

    async withdraw(name, attemptId) {
      requireLeaseName(name)
      requireAttempt(attemptId)
      wakes.forget(attemptId)
      await connection.query(leaseCalls.withdraw, [keyOf(name), attemptId])
    },

    async read(name) {
      requireLeaseName(name)
      const rows = await connection.query<AcquireRow & { holder: string; now_ms: number }>(
        readStatement,
        [keyOf(name)],
      )
      return rows.map(({ token, holder, ms, now_ms: nowMs }) => ({
        token: BigInt(token),
        holder,
        remainingMs: Math.max(0, ms),
        heldMs: heldMsOf(BigInt(token), nowMs),
      }))
    },
  }
}

function leaseInspection(
  connection: PostgresConnection,
  keyOf: (name: string) => string,
): LeaseInspection {
  return {
    async list(prefix, { after = '' } = {}) {
      const rows = await connection.query<{ name: string }>(listStatement, [keyOf(prefix), after])
      const names = rows.map(({ name }) => name.slice(keyOf('').length))
      const last = rows.at(-1)?.name
      return last === undefined || rows.length < listMax ? { names } : { names, next: last }
    },
    async evict(name) {
      requireLeaseName(name)
      const [row] = await connection.query<{ held: boolean }>(leaseCalls.evict, [keyOf(name)])
      return row?.held === true
    },
    async waiters(name) {
      requireLeaseName(name)
      type Row = { holder: string | null; waited_ms: number | null }
      const rows = await connection.query<Row>(waitersStatement, [keyOf(name), keyOf('waiter:')])
      return rows.map(({ holder, waited_ms: waitedMs }) => ({
        ...(holder !== null && { holder }),
        ...(waitedMs !== null && { waitedMs: Math.max(0, Math.round(waitedMs)) }),
      }))
    },
  }
}

/** Capacity 0 stands for a read-write lock. */
const sharedArguments = ({
  shared,
  capacity = 1,
}: LeaseRequest): [kind: string, capacity: number] => [
  shared ? 's' : 'x',
  shared === undefined ? capacity : 0,
]
