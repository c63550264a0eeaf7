/**
 * A `LeaseStore` on etcd. Each attempt is a key attached to the session of its process, and the oldest keys hold the lease.
 * The fencing token is the key's creation revision plus the base of the namespace.
 */
import {
  isHoldfastError,
  LeaseLostError,
  OutcomeUnknownError,
  outcomeOf,
} from '../../core/errors/errors.ts'
import type {
  Lease,
  LeaseAnswer,
  LeaseCapabilities,
  LeaseRequest,
  LeaseStore,
  Released,
} from '../../core/ports/lease-store.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { countHolders, getWaitCondition } from '../shared/coordination/lease-order.ts'
import {
  requireAttempt,
  requireLeaseName,
  requireNext,
  requireRequest,
  requireTtl,
} from '../shared/lease-arguments.ts'
import type { EtcdClient } from './client.ts'
import { leaseInspection, readEntries } from './lease-inspection.ts'
import { leaseKeys } from './lease-keys.ts'
import { type LeaseLayout, ownLayout } from './lease-layouts.ts'
import { leaseWaits } from './lease-waits.ts'
import { numberBase } from './names.ts'
import type { Condition, Operation, TransactionAnswer } from './protocol/transaction.ts'
import { type EtcdSession, etcdSessions } from './sessions.ts'

const capabilities: LeaseCapabilities = {
  fencing: 'strict',
  line: 'session',
  turnMs: 1_500,
  preventsStarvation: true,
  ttlScope: 'session',
  ttlMinMs: 1_000,
  ttlStepMs: 1_000,
  capacityMax: 1_000,
  shared: true,
  forgets: 'never',
  notes:
    'Leases of one process with the same TTL expire together. A crashed waiter stays in the wait queue for the ' +
    'rest of its TTL. etcd raises a TTL to at least 1.5 election timeouts, and all TTLs restart ' +
    'with a new leader. A restored backup can repeat tokens: raise the key `…base` before it is used.',
}

/** How long a lost wake-up can go unnoticed. */
const retryAfterMs = 30_000

export interface EtcdLeases extends LeaseStore {
  /** Releases all leases of this process. */
  close(): Promise<void>
}

export interface EtcdStoreOptions {
  readonly namespace: string
  readonly runtime: Runtime
}

export function etcdLeases(
  client: EtcdClient,
  { namespace, runtime }: EtcdStoreOptions,
  layout: LeaseLayout = ownLayout(namespace),
): EtcdLeases {
  const base = numberBase(client, namespace, runtime.clock)
  const sessions = etcdSessions(runtime, client)
  const waits = leaseWaits(runtime, client)
  /** The session of each local holder or waiter, by attempt id. */
  const attempts = new Map<string, EtcdSession>()
  const { queueRange, keyOf, readQueue, enqueue, isHeld } = leaseKeys(layout)

  function forget(attemptId: string): void {
    waits.end(attemptId)
    attempts.get(attemptId)?.leave()
    attempts.delete(attemptId)
  }

  async function sessionFor({ attemptId, ttlMs }: LeaseRequest): Promise<EtcdSession> {
    const existing = attempts.get(attemptId)
    if (existing !== undefined && !existing.lost.aborted) return existing
    forget(attemptId)
    const session = await sessions.enter(ttlMs)
    attempts.get(attemptId)?.leave()
    attempts.set(attemptId, session)
    return session
  }

  async function handleResult(
    request: LeaseRequest,
    session: EtcdSession,
    { answers, revision }: TransactionAnswer,
  ): Promise<LeaseAnswer> {
    const { name, attemptId, line } = request
    const entries = answers.at(-1)?.found ?? []
    const key = keyOf(name, attemptId)
    const index = entries.findIndex((entry) => entry.key === key)
    const ownEntry = entries[index]
    if (ownEntry === undefined) {
      forget(attemptId)
      return { askAgainInMs: 1_000 }
    }
    if (ownEntry.lease !== session.lease) {
      // The key belongs to an expired session, whose token must not be reused.
      await client.transact({ compare: [], success: [{ delete: { key } }] })
      return acquire(request)
    }
    const shares = entries.map(layout.shareOf)
    if (index < countHolders(shares)) {
      waits.end(attemptId)
      const token = (await base()) + ownEntry.created
      return { lease: { name, attemptId, token, validUntilMs: session.validUntilMs() } }
    }
    if (line === undefined) {
      await withdraw(name, attemptId).catch((cause: unknown) => {
        throw new OutcomeUnknownError(`"${name}" was refused, but is still queued`, { cause })
      })
      return { askAgainInMs: 1_000 }
    }
    const target = getWaitCondition(shares, index)
    const watchesOneKey = 'entry' in target
    const before = (watchesOneKey ? [entries[target.entry]] : entries.slice(0, index)).map(
      (entry) => entry?.key ?? '',
    )
    waits.wait(attemptId, line, {
      keys: watchesOneKey ? { key: before[0] ?? '' } : queueRange(name),
      entries: new Set(before),
      departures: watchesOneKey ? 1 : target.departures,
      revision,
      session: session.lost,
    })
    return { askAgainInMs: retryAfterMs }
  }

  async function acquire(request: LeaseRequest): Promise<LeaseAnswer> {
    const { name, attemptId } = request
    const isFree: Condition = { keys: queueRange(name), of: 'create', is: 'equal', to: 0n }
    const isFirst = !attempts.has(attemptId)
    for (let tries = 1; ; tries += 1) {
      let session: EtcdSession | undefined
      try {
        await base()
        session = await sessionFor(request)
        const success = [enqueue(request, session, isFree), readQueue(name)]
        return await handleResult(request, session, await client.transact({ compare: [], success }))
      } catch (error) {
        if (isLeaseLost(error) && tries < 3) {
          session?.abandon(error as Error)
          continue
        }
        if (isFirst && outcomeOf(error) !== 'unknown') forget(attemptId)
        throw error
      }
    }
  }

  /** Hands a lease over in two steps, when the next attempt needs a new session. */
  async function releaseThenAcquire(lease: Lease, next: LeaseRequest): Promise<Released> {
    const { held } = await store.release(lease)
    try {
      return { held, next: await acquire(next) }
    } catch (cause) {
      // Whatever became of the next attempt, the lease was released: "nothing happened" would be wrong.
      throw new OutcomeUnknownError(`"${next.name}" was released, but not handed over`, { cause })
    }
  }

  async function withdraw(name: string, attemptId: string): Promise<void> {
    waits.end(attemptId)
    await client.transact({ compare: [], success: [{ delete: { key: keyOf(name, attemptId) } }] })
    forget(attemptId)
  }

  const store: EtcdLeases = {
    capabilities,
    inspection: leaseInspection(client, layout),

    async acquire(request) {
      requireRequest(request, capabilities)
      return acquire(request)
    },

    async renew(lease, ttlMs) {
      const { name, token, attemptId } = lease
      requireLeaseName(name)
      requireTtl(ttlMs, capabilities)
      const session = attempts.get(attemptId)
      const stillHeld = isHeld(lease, await base())
      const [{ succeeded }] = await Promise.all([
        client.transact({ compare: [stillHeld], success: [] }),
        session?.renew(),
      ])
      if (succeeded && session !== undefined && !session.lost.aborted) {
        return { ...lease, validUntilMs: session.validUntilMs() }
      }
      forget(attemptId)
      throw new LeaseLostError(`"${name}" is no longer held under token ${token}`, {
        details: { name, token },
      })
    },

    async release(lease, next) {
      const { name, attemptId } = lease
      requireLeaseName(name)
      if (next) requireNext(lease, next, capabilities)
      const stillHeld = isHeld(lease, await base())
      const deletion: Operation = { delete: { key: keyOf(name, attemptId) } }
      if (next === undefined) {
        const { succeeded } = await client.transact({ compare: [stillHeld], success: [deletion] })
        forget(attemptId)
        return { held: succeeded }
      }
      const session = await sessionFor(next)
      // etcd evaluates all conditions before any operation, so they still see the released key.
      const noLaterKeys: Condition = {
        ...stillHeld,
        keys: queueRange(name),
        is: 'less',
        to: stillHeld.to + 1n,
      }
      const isFree: Condition = { ...stillHeld, keys: queueRange(name), to: 0n }
      const success = [deletion, enqueue(next, session, noLaterKeys), readQueue(name)]
      const otherwise = [enqueue(next, session, isFree), readQueue(name)]
      let result: TransactionAnswer
      try {
        result = await client.transact({ compare: [stillHeld], success, failure: otherwise })
      } catch (error) {
        if (!isLeaseLost(error)) throw error
        session.abandon(error as Error)
        return releaseThenAcquire(lease, next)
      }
      forget(attemptId)
      return { held: result.succeeded, next: await handleResult(next, session, result) }
    },

    async withdraw(name, attemptId) {
      requireLeaseName(name)
      requireAttempt(attemptId)
      await withdraw(name, attemptId)
    },

    async read(name) {
      requireLeaseName(name)
      const { holders } = await readEntries(client, layout, name)
      const offset = await base()
      return holders
        .map((entry) => ({ token: offset + entry.created, holder: layout.holderOf(entry) }))
        .toReversed()
    },

    async close() {
      waits.close()
      await sessions.close()
    },
  }
  return store
}

const isLeaseLost = (error: unknown): boolean =>
  isHoldfastError(error) && error.code === 'lease-lost'
