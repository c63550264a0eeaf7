/**
 * `LeaseStore` on Postgres. Operations on uncontended locks are batched into one statement and one commit. Every other
 * operation is one call of a SQL function.
 */

import type {
  Lease,
  LeaseAnswer,
  LeaseCapabilities,
  LeaseRequest,
  LeaseStore,
} from '../../ports/lease-store.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { createBatcher, splitOnRefusal } from '../shared/batcher.ts'
import { isolateBlocked } from '../shared/connection/blocked-requests.ts'
import {
  isShared,
  requireAttempt,
  requireLeaseName,
  requireNext,
  requireRequest,
  requireTtl,
} from '../shared/lease-arguments.ts'
import { toLeaseAnswer, toRenewedLease } from '../shared/lease-replies.ts'
import { leaseWakes } from '../shared/lease-wakes.ts'
import { scopeOf } from '../shared/names.ts'
import { leaseSweeps } from '../shared/polling/sweeps.ts'
import type { PostgresConnection } from './client.ts'
import { isLockTimeout } from './connection/local-settings.ts'
import { leaseHeartbeats } from './lease-heartbeats.ts'
import {
  evictStatement,
  freeLocksStatement,
  freeNewestLocksStatement,
  leaseCalls,
  listMax,
  listStatement,
  readStatement,
  sweepStatement,
  takeLocksStatement,
  takeNewestLocksStatement,
} from './lease-statements.ts'
import { turnMs } from './lease-tables.ts'
import { watchHorizon } from './positions/horizon.ts'

const capabilities: LeaseCapabilities = {
  fencing: 'strict',
  line: 'leased',
  turnMs,
  ttlScope: 'lease',
  ttlMinMs: 10,
  ttlStepMs: 1,
  capacityMax: 100,
  shared: true,
  forgets: 'never',
  notes:
    'With an asynchronous replica a failover can lose the last leases; then tokens repeat only if the clocks of the ' +
    'machines differ by more than it took.',
}

export interface PostgresLeasesOptions {
  readonly namespace: string
  readonly runtime: Pick<Runtime, 'clock' | 'timers' | 'random'>
  /** `false`: only the functions of the first schema exist. Default: `true`. */
  readonly isMigrated?: boolean
}

interface Answer {
  readonly token: string
  readonly ms: number
}
interface Released extends Answer {
  readonly held: boolean
}

/** Requires the tables of `postgresStoreSchema`. */
export function postgresLeases(
  connection: PostgresConnection,
  { namespace, runtime, isMigrated = true }: PostgresLeasesOptions,
): LeaseStore {
  const { clock, timers, random } = runtime
  const calls = leaseCalls(isMigrated ? '_v2' : '')
  const watch = isMigrated ? watchHorizon(connection, clock) : undefined
  const keyOf = (name: string): string => scopeOf(namespace, name)
  const channel = `holdfast_${random.id('postgres-leases')}`
  const wakes = leaseWakes(timers, channel, (...to) => connection.listen(...to))
  const heartbeat = leaseHeartbeats(connection, timers, wakes, keyOf)
  /** This set only saves a round trip. Leases that are not in it work too. */
  const contended = new WeakSet<Lease>()

  const batch = { sizeMax: 200, inFlightMax: 2, defer: setImmediate }
  /** Resolves to the token, or to `undefined` if `holdfast_lease_acquire` must decide. */
  const takeLock = createBatcher<LeaseRequest, string | undefined>({
    ...batch,
    keyOf: ({ name }) => name,
    send: isolateBlocked({ timers, isLockTimeout, keyOf: ({ name }) => name, send: takeLocks }),
  })
  async function takeLocks(all: readonly LeaseRequest[], lockTimeoutMs: number) {
    // Requests that waited for one locked row are retried together, and only the first can get it.
    const first = new Map(all.toReversed().map((request) => [request.name, request]))
    const asked = [...first.values()]
    const values = [
      asked.map(({ name }) => keyOf(name)),
      asked.map(({ attemptId }) => attemptId),
      asked.map(({ holder = '' }) => holder),
      asked.map(({ ttlMs }) => ttlMs),
      lockTimeoutMs,
    ]
    type Row = { name: string; token: string }
    const statement = watch?.() ? takeNewestLocksStatement : takeLocksStatement
    const rows = await connection.query<Row>(statement, values)
    const tokens = new Map(rows.map(({ name, token }) => [name, token]))
    return all.map((one) => (first.get(one.name) === one ? tokens.get(keyOf(one.name)) : undefined))
  }
  const freeLock = createBatcher<Lease, boolean>({
    ...batch,
    keyOf: ({ name }) => name,
    send: splitOnRefusal(async (leases) => {
      const values = [
        leases.map(({ name }) => keyOf(name)),
        leases.map(({ attemptId }) => attemptId),
        leases.map(({ token = 0n }) => token),
      ]
      const statement = watch?.() ? freeNewestLocksStatement : freeLocksStatement
      const rows = await connection.query<{ name: string }>(statement, values)
      const freed = new Set(rows.map(({ name }) => name))
      return leases.map(({ name }) => freed.has(keyOf(name)))
    }),
  })

  function answered(
    request: LeaseRequest,
    sentMs: number,
    { token, ms }: Answer,
    isContended: boolean,
  ): LeaseAnswer {
    const answer = toLeaseAnswer(request, sentMs, { token: BigInt(token), ms })
    if (!answer.lease) return { askAgainInMs: heartbeat(request, answer.askAgainInMs) }
    wakes.forget(request.attemptId)
    if (isContended) contended.add(answer.lease)
    sweep(keyOf(request.name))
    return answer
  }
  const sweep = leaseSweeps(
    () => connection.outages('the sweep of expired leases in Postgres'),
    async (after) =>
      (await connection.query<{ last: string | null }>(sweepStatement, [after]))[0]?.last,
  )

  return {
    capabilities,

    async acquire(request) {
      requireRequest(request, capabilities)
      const { name, ttlMs, attemptId, holder = '' } = request
      const sentMs = clock.monotonicMs()
      const several = isShared(request)
      if (!several && !wakes.isWaiting(attemptId)) {
        const token = await takeLock(request)
        if (token !== undefined) return answered(request, sentMs, { token, ms: ttlMs }, false)
      }
      const place = await wakes.registerWaiter(request)
      const values = [keyOf(name), attemptId, ttlMs, holder, place, channel]
      const [answer] = several
        ? await connection.query<Answer>(calls.share, [...values, ...kindOf(request)])
        : await connection.query<Answer>(calls.acquire, values)
      return answered(request, sentMs, answer as Answer, true)
    },

    async renew(lease, ttlMs) {
      requireLeaseName(lease.name)
      requireTtl(ttlMs, capabilities)
      const { name, attemptId, token = 0n } = lease
      const sentMs = clock.monotonicMs()
      const values = [keyOf(name), attemptId, token, ttlMs]
      const [answer] = await connection.urgent.query<{ ms: number }>(calls.renew, values)
      const renewed = toRenewedLease(lease, sentMs, answer?.ms ?? 0)
      if (contended.has(lease)) contended.add(renewed)
      return renewed
    },

    async release(lease, next) {
      requireLeaseName(lease.name)
      if (next) requireNext(lease, next, capabilities)
      if (!next && !contended.has(lease) && (await freeLock(lease))) return { held: true }
      const { name, attemptId, token = 0n } = lease
      const sentMs = clock.monotonicMs()
      const asked = next
        ? [next.attemptId, next.ttlMs, next.holder ?? '', await wakes.registerWaiter(next), channel]
        : [null, 0, '', '', '']
      const kind = next && isShared(next) ? kindOf(next) : [null, null]
      const values = [keyOf(name), attemptId, token, ...asked, ...kind]
      const [answer] = await connection.query<Released>(calls.release, values)
      const { held } = answer as Released
      return next ? { held, next: answered(next, sentMs, answer as Released, true) } : { held }
    },

    async withdraw(name, attemptId) {
      requireLeaseName(name)
      requireAttempt(attemptId)
      wakes.forget(attemptId)
      await connection.query(calls.withdraw, [keyOf(name), attemptId])
    },

    async read(name) {
      requireLeaseName(name)
      const rows = await connection.query<Answer & { holder: string }>(readStatement, [keyOf(name)])
      return rows.map(({ token, holder, ms }) => ({
        token: BigInt(token),
        holder,
        remainingMs: Math.max(0, ms),
      }))
    },

    inspection: {
      async list(prefix, { after = '' } = {}) {
        const rows = await connection.query<{ name: string }>(listStatement, [keyOf(prefix), after])
        const names = rows.map(({ name }) => name.slice(keyOf('').length))
        const last = rows.at(-1)?.name
        return last === undefined || rows.length < listMax ? { names } : { names, next: last }
      },
      async evict(name) {
        requireLeaseName(name)
        const [answer] = await connection.query<{ held: boolean }>(evictStatement, [keyOf(name)])
        return answer?.held === true
      },
    },
  }
}

/** Capacity 0 stands for a read-write lock. */
const kindOf = ({ shared, capacity = 1 }: LeaseRequest): [kind: string, capacity: number] => [
  shared ? 's' : 'x',
  shared === undefined ? capacity : 0,
]
