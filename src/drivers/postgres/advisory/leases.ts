/**
 * `LeaseStore` on Postgres advisory locks. A lock is released as soon as its process's connection ends, rather than after a
 * time to live. All locks of a process share one session.
 */

import { LeaseLostError } from '../../../errors.ts'
import {
  type Lease,
  type LeaseAnswer,
  type LeaseCapabilities,
  type LeaseRequest,
  type LeaseStore,
  leaseDriftMargin,
} from '../../../ports/lease-store.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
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
import { type AdvisorySession, advisorySession } from './session.ts'
import {
  lockStatement,
  passStatement,
  pingStatement,
  readLockStatement,
  sweepLocksStatement,
  unlockStatement,
} from './tables.ts'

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
const sweepEach = 500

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
interface Granted {
  readonly token: string | null
}

/**
 * Requires the table of `advisoryTables`.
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
  const asking = new Map<string, { readonly attemptId: string; isOver: boolean }>()
  let grants = 0
  const open = (): Promise<AdvisorySession> => {
    held.clear()
    return advisorySession(connection.sessions, {
      timers,
      schema,
      probe: random.id('advisory-probe'),
    })
  }
  let session = await open()
  let reopening: Promise<AdvisorySession> | undefined

  async function current(): Promise<AdvisorySession> {
    if (!session.isLost) return session
    reopening ??= open().finally(() => {
      reopening = undefined
    })
    session = await reopening
    return session
  }
  const heldBy = (name: string, attemptId: string): Lock | undefined => {
    const lock = session.isLost ? undefined : held.get(name)
    return lock?.attemptId === attemptId ? lock : undefined
  }

  function granted(request: LeaseRequest, sentMs: number, { token }: Granted): LeaseAnswer {
    const { name, attemptId, ttlMs } = request
    const validUntilMs = validUntil(sentMs, ttlMs)
    const lock = { attemptId, token: BigInt(token ?? 0), validUntilMs }
    held.set(name, lock)
    polls.forget(attemptId)
    grants += 1
    if (grants % sweepEach === 1) {
      void reportSweep(
        connection.outages('the sweep of advisory locks'),
        connection.query(sweepLocksStatement),
      )
    }
    return { lease: { name, ...lock } }
  }
  const refusal = (request: LeaseRequest): LeaseAnswer => ({
    askAgainInMs: polls.nextInMs(request, request.ttlMs),
  })

  async function unlock(on: AdvisorySession, name: string): Promise<boolean> {
    const answer = await on.ask<{ readonly held: boolean }>(unlockStatement, [keyOf(name)])
    held.delete(name)
    return answer.held
  }

  async function acquire(request: LeaseRequest): Promise<LeaseAnswer> {
    const { name, attemptId, holder = '' } = request
    const on = await current()
    if (held.has(name)) {
      await on.ask(pingStatement) // The session may have ended unnoticed, and the lock with it.
      const lock = heldBy(name, attemptId)
      return lock ? { lease: { name, ...lock } } : refusal(request)
    }
    if (asking.has(name)) return refusal(request)
    const sentMs = clock.monotonicMs()
    const question = { attemptId, isOver: false }
    asking.set(name, question)
    try {
      const answer = await on.ask<Granted>(lockStatement, [keyOf(name), attemptId, holder])
      if (answer.token === null) return refusal(request)
      if (!question.isOver) return granted(request, sentMs, answer)
      await unlock(on, name)
      return refusal(request)
    } catch (error) {
      // The lock may be held although its row could not be written. Only an unlock or the end of the session releases it.
      if (!on.isLost) await unlock(on, name).catch(() => on.end())
      throw error
    } finally {
      asking.delete(name)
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
      if (heldBy(lease.name, lease.attemptId)) await session.ask(pingStatement)
      const lock = heldBy(lease.name, lease.attemptId)
      if (!lock) throw lostLease(lease)
      const validUntilMs = Math.max(lock.validUntilMs, validUntil(sentMs, ttlMs))
      held.set(lease.name, { ...lock, validUntilMs })
      return { ...lease, validUntilMs }
    },

    async release(lease, next) {
      requireLeaseName(lease.name)
      if (next) requireNext(lease, next, capabilities)
      const { name, attemptId } = lease
      const on = await current()
      if (!heldBy(name, attemptId)) {
        return next ? { held: false, next: await acquire(next) } : { held: false }
      }
      if (!next) return { held: await unlock(on, name) }
      const sentMs = clock.monotonicMs()
      const values = [keyOf(name), next.attemptId, next.holder ?? '']
      const answer = await on.ask<Granted>(passStatement, values)
      return { held: true, next: granted(next, sentMs, answer) }
    },

    async withdraw(name, attemptId) {
      requireLeaseName(name)
      requireAttempt(attemptId)
      polls.forget(attemptId)
      const question = asking.get(name)
      if (question?.attemptId === attemptId) question.isOver = true
      if (heldBy(name, attemptId)) await unlock(session, name)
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

const lostLease = ({ name, token }: Lease): LeaseLostError =>
  new LeaseLostError(`"${name}" is no longer held under token ${token}`, {
    details: { name, token },
  })
