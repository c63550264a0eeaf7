/**
 * A `LeaseStore` on etcd. Each attempt is a key attached to the session of its process, and the oldest keys hold the lease.
 * The fencing token is the key's creation revision plus the base of the namespace.
 *
 * An acquire is one transaction that creates the attempt's key unless it exists, and reads all keys of the name.
 * `handleResult` then finds the attempt's place among them: it holds the lease, or it waits by watching the keys ahead
 * of it. Repeating an acquire is therefore harmless, and keeps the place. An attempt stays in `attempts`, and keeps its
 * session alive, from its first request until `forget`.
 */
import {
  isHoldfastError,
  LeaseLostError,
  OutcomeUnknownError,
  outcomeOf,
} from '../../core/errors/errors.ts'
import { requireLength } from '../../core/options/arguments.ts'
import type {
  Lease,
  LeaseAnswer,
  LeaseCapabilities,
  LeaseInspection,
  LeaseRequest,
  LeaseStore,
  Released,
} from '../../core/ports/lease-store.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { countHolders, getWaitCondition, shareOf } from '../shared/coordination/lease-order.ts'
import {
  requireAttempt,
  requireLeaseName,
  requireNext,
  requireRequest,
  requireTtl,
} from '../shared/lease-arguments.ts'
import { requireNoNul } from '../shared/names.ts'
import type { EtcdClient } from './client.ts'
import { type LeaseLayout, ownLayout } from './lease-layouts.ts'
import { leaseWaits } from './lease-waits.ts'
import { numberBase } from './names.ts'
import {
  type Condition,
  type KeyRange,
  type KeyValue,
  keysBelow,
  type Operation,
  type TransactionAnswer,
} from './protocol/transaction.ts'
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
    // A concurrent request of the same attempt may have entered a session meanwhile.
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
      // An exclusive request that does not wait creates no key while the name is taken.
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
    const keysAhead = entries.slice(0, index).map((entry) => entry.key)
    const watched =
      'entry' in target
        ? watchOneKey(entries[target.entry]?.key ?? '')
        : { keys: queueRange(name), entries: new Set(keysAhead), departures: target.departures }
    waits.wait(attemptId, line, { ...watched, revision, session: session.lost })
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
        // After an unknown outcome the key may exist, so the attempt keeps its session until it is withdrawn.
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

const watchOneKey = (key: string) => ({ keys: { key }, entries: new Set([key]), departures: 1 })

/** etcd no longer has the session's lease, so the transaction has written nothing. */
const isLeaseLost = (error: unknown): boolean =>
  isHoldfastError(error) && error.code === 'lease-lost'

interface LeaseKeys {
  queueRange(name: string): KeyRange
  keyOf(name: string, attemptId: string): string
  /** @param base The offset that was added to the revision to form the token. */
  isHeld(lease: Lease, base: bigint): Condition
  /** Reads the holders and waiters in order of creation. */
  readQueue(name: string): Operation
  /**
   * Creates the attempt's key unless it exists. An exclusive request that does not wait must leave nothing behind, so its key
   * is created only if `alone` holds.
   */
  enqueue(request: LeaseRequest, session: { readonly lease: bigint }, alone: Condition): Operation
}

/** The keys of leases in etcd. Each attempt has one key under the name of the lease. */
function leaseKeys({ queueRange, keyOf }: LeaseLayout): LeaseKeys {
  return {
    queueRange,
    keyOf,
    isHeld({ name, attemptId, token = 0n }, base) {
      return { keys: { key: keyOf(name, attemptId) }, of: 'create', is: 'equal', to: token - base }
    },
    readQueue: (name) => ({ get: queueRange(name), by: 'create' }),
    enqueue(request, { lease }, alone) {
      const { name, attemptId, holder = '', line } = request
      const key = keyOf(name, attemptId)
      const isNew: Condition = { keys: { key }, of: 'create', is: 'equal', to: 0n }
      const isAlone = line === undefined && shareOf(request) === 1
      const put = { put: key, value: `${shareOf(request)} ${holder}`, lease }
      return { compare: [isAlone ? alone : isNew], success: [put] }
    },
  }
}

// Lists held leases and evicts their holders, for operators.

/** The number of keys in a page, including those of waiters. */
const pageSize = 500
/** etcd takes 128 operations at once (`--max-txn-ops`). */
const operationsMax = 100

const allKeys: KeyRange = { key: '\0', end: Uint8Array.of(0) }

/** Reads the keys of a name, oldest first. */
async function readEntries(
  client: EtcdClient,
  layout: LeaseLayout,
  name: string,
): Promise<Record<'holders' | 'waiters', readonly KeyValue[]>> {
  const { answers } = await client.transact({
    compare: [],
    success: [{ get: layout.queueRange(name), by: 'create' }],
  })
  const entries = answers[0]?.found ?? []
  const count = countHolders(entries.map(layout.shareOf))
  const hasName = (entry: KeyValue): boolean => layout.nameOf(entry) === name
  return {
    holders: entries.slice(0, count).filter(hasName),
    waiters: entries.slice(count).filter(hasName),
  }
}

function leaseInspection(client: EtcdClient, layout: LeaseLayout): LeaseInspection {
  return {
    async list(namePrefix, { after } = {}) {
      requireLength('prefix', namePrefix, 512)
      requireNoNul('prefix', namePrefix)
      const start = layout.prefix + namePrefix
      const all = start === '' ? allKeys : keysBelow(start)
      const keys = after === undefined ? all : { ...all, key: `${layout.prefix}${after}\x01` }
      const { answers } = await client.get(keys, { limit: pageSize })
      const entries = answers[0]?.found ?? []
      const names = entries
        .flatMap((entry) => layout.nameOf(entry) ?? [])
        .filter((name) => name.startsWith(namePrefix))
      const last = entries[pageSize - 1]
      return { names: [...new Set(names)], ...(last && { next: layout.cursorOf(last) }) }
    },

    async waiters(name) {
      requireLeaseName(name)
      const { waiters } = await readEntries(client, layout, name)
      return waiters.map((entry) => ({ holder: layout.holderOf(entry) }))
    },

    async evict(name) {
      requireLeaseName(name)
      const { holders } = await readEntries(client, layout, name)
      let deleted = 0
      for (let from = 0; from < holders.length; from += operationsMax) {
        const success = holders
          .slice(from, from + operationsMax)
          .map(({ key }) => ({ delete: { key } }))
        const result = await client.transact({ compare: [], success })
        deleted += result.answers.reduce((sum, operation) => sum + operation.deleted, 0)
      }
      return deleted > 0
    },
  }
}
