/**
 * `LeaseStore` on Postgres advisory locks. A lock is released as soon as its process's connection ends, rather than after a
 * time to live. All locks of a process share one session.
 *
 * Advisory locks are reentrant within a session, so Postgres would grant a lock twice to this process. `held` and
 * `pendingAcquires` prevent that: a name that is in either is not asked for again. `held` counts only while the session
 * lives, and is cleared when a new one opens. A renewal merely proves that the session is still there.
 */

import { LeaseLostError } from '../../../core/errors/errors.ts'
import {
  type Lease,
  type LeaseAnswer,
  type LeaseCapabilities,
  type LeaseRequest,
  type LeaseStore,
  leaseDriftMargin,
} from '../../../core/ports/lease-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { reportSweep } from '../../shared/connection/outages.ts'
import {
  requireAttempt,
  requireLeaseName,
  requireNext,
  requireRequest,
  requireTtl,
} from '../../shared/lease-arguments.ts'
import { scopeOf } from '../../shared/names.ts'
import { leasePolls } from '../../shared/polling/lease-polls.ts'
import type { PostgresConnection } from '../client.ts'
import { type AdvisorySession, openAdvisorySession } from './session.ts'
import {
  handOverStatement,
  lockStatement,
  pingStatement,
  readLockStatement,
  sweepLocksStatement,
  unlockStatement,
} from './statements.ts'

const capabilities: LeaseCapabilities = {
  fencing: 'strict',
  line: 'none',
  turnMs: 0,
  ttlScope: 'session',
  ttlMinMs: 1_000,
  ttlStepMs: 1,
  capacityMax: 1,
  shared: false,
  forgets: 'at-any-time',
  notes:
    'The lock is free as soon as its connection ends, also if another session terminates it; the holder notices at its next ' +
    'renewal. A host that vanishes keeps its locks until the server notices: set `tcp_keepalives_idle` and ' +
    '`client_connection_check_interval`. A promoted replica has none of the locks. Keeps one connection open; ' +
    'behind a pooler in transaction mode it needs the option `direct`.',
}

/** The number of grants between two sweeps of unused names. The first grant also sweeps, for short-lived processes. */
const grantsPerSweep = 500

export interface AdvisoryLeasesOptions {
  readonly namespace: string
  readonly schema?: string | undefined
  readonly runtime: Pick<Runtime, 'clock' | 'timers' | 'random'>
}

interface Lock {
  readonly attemptId: string
  readonly token: bigint
  readonly validUntilMs: number
}
interface TokenRow {
  readonly token: string | null
}

/**
 * Requires the table of `migrations/001-baseline.sql`.
 * @throws {ConfigurationError} behind a pooler in transaction mode.
 */
export async function advisoryLeases(
  connection: PostgresConnection,
  { namespace, runtime, schema }: AdvisoryLeasesOptions,
): Promise<LeaseStore & { close(): Promise<void> }> {
  const { clock, timers, random } = runtime
  const keyOf = (name: string): string => scopeOf(namespace, name)
  const polls = leasePolls(random)
  /** The locks of the current session. Postgres cannot tell this process's attempts apart, so this map does. */
  const held = new Map<string, Lock>()
  /** The acquires in flight by name, and whether each was withdrawn in the meantime. */
  const pendingAcquires = new Map<string, { readonly attemptId: string; isWithdrawn: boolean }>()
  let grants = 0
  const open = (): Promise<AdvisorySession> => {
    held.clear()
    return openAdvisorySession(connection.sessions, {
      timers,
      schema,
      probe: random.id('advisory-probe'),
    })
  }
  let session = await open()
  let reopening: Promise<AdvisorySession> | undefined

  async function getSession(): Promise<AdvisorySession> {
    if (!session.isLost) return session
    reopening ??= open().finally(() => {
      reopening = undefined
    })
    session = await reopening
    return session
  }
  const findHeldLock = (name: string, attemptId: string): Lock | undefined => {
    const lock = session.isLost ? undefined : held.get(name)
    return lock?.attemptId === attemptId ? lock : undefined
  }

  function recordGrant(request: LeaseRequest, sentMs: number, { token }: TokenRow): LeaseAnswer {
    const { name, attemptId, ttlMs } = request
    const validUntilMs = validUntil(sentMs, ttlMs)
    const lock = { attemptId, token: BigInt(token ?? 0), validUntilMs }
    held.set(name, lock)
    polls.forget(attemptId)
    grants += 1
    if (grants % grantsPerSweep === 1) {
      void reportSweep(
        connection.outages('the sweep of advisory locks'),
        connection.query(sweepLocksStatement),
      )
    }
    return { lease: { name, ...lock } }
  }
  const toRefusal = (request: LeaseRequest): LeaseAnswer => ({
    askAgainInMs: polls.nextInMs(request, request.ttlMs),
  })

  async function unlock(current: AdvisorySession, name: string): Promise<boolean> {
    const row = await current.query<{ readonly held: boolean }>(unlockStatement, [keyOf(name)])
    held.delete(name)
    return row.held
  }

  async function acquire(request: LeaseRequest): Promise<LeaseAnswer> {
    const { name, attemptId, holder = '' } = request
    const current = await getSession()
    if (held.has(name)) {
      await current.query(pingStatement) // The session may have ended unnoticed, and the lock with it.
      const lock = findHeldLock(name, attemptId)
      return lock ? { lease: { name, ...lock } } : toRefusal(request)
    }
    if (pendingAcquires.has(name)) return toRefusal(request)
    const sentMs = clock.monotonicMs()
    const pending = { attemptId, isWithdrawn: false }
    pendingAcquires.set(name, pending)
    try {
      const row = await current.query<TokenRow>(lockStatement, [keyOf(name), attemptId, holder])
      if (row.token === null) return toRefusal(request)
      if (!pending.isWithdrawn) return recordGrant(request, sentMs, row)
      await unlock(current, name)
      return toRefusal(request)
    } catch (error) {
      // The lock may be held although its row could not be written. Only an unlock or the end of the session releases it.
      if (!current.isLost) await unlock(current, name).catch(() => current.end())
      throw error
    } finally {
      pendingAcquires.delete(name)
    }
  }

  return {
    capabilities,

    async acquire(request) {
      requireRequest(request, capabilities)
      return acquire(request)
    },

    async renew(lease, ttlMs) {
      requireLeaseName(lease.name)
      requireTtl(ttlMs, capabilities)
      const sentMs = clock.monotonicMs()
      if (findHeldLock(lease.name, lease.attemptId)) await session.query(pingStatement)
      const lock = findHeldLock(lease.name, lease.attemptId)
      if (!lock) throw lostLeaseError(lease)
      const validUntilMs = Math.max(lock.validUntilMs, validUntil(sentMs, ttlMs))
      held.set(lease.name, { ...lock, validUntilMs })
      return { ...lease, validUntilMs }
    },

    async release(lease, next) {
      requireLeaseName(lease.name)
      if (next) requireNext(lease, next, capabilities)
      const { name, attemptId } = lease
      const current = await getSession()
      if (!findHeldLock(name, attemptId)) {
        return next ? { held: false, next: await acquire(next) } : { held: false }
      }
      if (!next) return { held: await unlock(current, name) }
      const sentMs = clock.monotonicMs()
      const values = [keyOf(name), next.attemptId, next.holder ?? '']
      const row = await current.query<TokenRow>(handOverStatement, values)
      return { held: true, next: recordGrant(next, sentMs, row) }
    },

    async withdraw(name, attemptId) {
      requireLeaseName(name)
      requireAttempt(attemptId)
      polls.forget(attemptId)
      const pending = pendingAcquires.get(name)
      if (pending?.attemptId === attemptId) pending.isWithdrawn = true
      if (findHeldLock(name, attemptId)) await unlock(session, name)
    },

    async read(name) {
      requireLeaseName(name)
      type Row = { readonly token: string; readonly holder: string }
      const rows = await connection.query<Row>(readLockStatement, [keyOf(name)])
      return rows.map(({ token, holder }) => ({ token: BigInt(token), holder }))
    },

    close: () => session.end(),
  }
}

const validUntil = (sentMs: number, ttlMs: number): number =>
  sentMs + ttlMs * (1 - leaseDriftMargin)

const lostLeaseError = ({ name, token }: Lease): LeaseLostError =>
  new LeaseLostError(`"${name}" is no longer held under token ${token}`, {
    details: { name, token },
  })
