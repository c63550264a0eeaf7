/**
 * `LeaseStore` in one SQLite file, for the processes of one machine. Operations on uncontended locks are batched into one
 * statement, and all requests of one event loop tick share a commit. The commit is not synced, because a power cut ends all
 * holders too. Only tokens must never repeat, which `lease-tokens.ts` ensures.
 */

import type {
  Lease,
  LeaseAnswer,
  LeaseCapabilities,
  LeaseRequest,
  LeaseStore,
} from '../../../core/ports/lease-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { SqlFile, SqlResult, SqlRow } from '../../../core/runtime/sql.ts'
import { type Outages, unreported } from '../../shared/connection/outages.ts'
import {
  isShared,
  requireAttempt,
  requireLeaseName,
  requireNext,
  requireRequest,
  requireTtl,
} from '../../shared/lease-arguments.ts'
import { heldMsOf, toLeaseResult, toRenewedLease } from '../../shared/lease-replies.ts'
import { requireName, scopeOf } from '../../shared/names.ts'
import { leaseSweeps } from '../../shared/polling/sweeps.ts'
import {
  acquireStatements,
  beginTurns,
  evictHolders,
  listKeys,
  pageMax,
  readHolders,
  readWaiters,
  releaseLeases,
  renewLease,
  sweepStatements,
  withdrawStatements,
} from './lease-statements.ts'
import { type OpeningRead, openLeaseTokens } from './lease-tokens.ts'
import { retryMaxMs, turnMs } from './limits.ts'
import { createLockBatcher, type LockBatcher } from './lock-batcher.ts'
import { createLeaseWaiters } from './waiters.ts'

const capabilities: LeaseCapabilities = {
  fencing: 'strict',
  line: 'leased',
  turnMs,
  preventsStarvation: true,
  ttlScope: 'lease',
  ttlMinMs: 10,
  ttlStepMs: 1,
  capacityMax: 1_000,
  shared: true,
  forgets: 'never',
  notes:
    'For the processes of one machine. A power cut ends all leases, as it ends their holders, and no token comes back. ' +
    'A file that was restored from a copy can give tokens again if the clock was set back, too.',
}

export interface SqliteLeasesOptions {
  /** 1 to 100 characters. */
  readonly namespace: string
  readonly runtime: Pick<Runtime, 'clock' | 'timers' | 'tasks'>
  readonly outages?: Outages
}

/** The file must have `002-leases.sql` among its migrations. The caller closes the file, which also ends the store. */
export async function sqliteLeases(
  file: SqlFile,
  { namespace, runtime, outages = unreported }: SqliteLeasesOptions,
  openingRead?: OpeningRead,
): Promise<LeaseStore> {
  requireName('namespace', namespace, 100)
  const { clock } = runtime
  const keyOf = (name: string): string => scopeOf(namespace, name)
  const tokens = await openLeaseTokens(file, runtime, openingRead)
  const waiters = createLeaseWaiters(file, runtime)
  const locks: LockBatcher = createLockBatcher({ file, clock, tokens, keyOf, wake: waiters.wake })

  const sweep = leaseSweeps(
    runtime.timers,
    () => outages('the sweep of expired leases in SQLite'),
    async (after) => {
      const statements = sweepStatements(after, clock.monotonicMs())
      const { results } = await file.run({ statements, durability: 'relaxed' })
      return String(results[0]?.rows[0]?.last ?? '')
    },
  )

  function toResult(request: LeaseRequest, sentMs: number, token: number, ms: number): LeaseAnswer {
    const result = toLeaseResult(request, sentMs, { token: BigInt(token), ms })
    if (!result.lease) return result
    waiters.remove(request.attemptId)
    sweep(keyOf(request.name))
    return result
  }

  /** The full acquire, with wait queues, semaphores and readers. If `held` is set, it releases that lease first. */
  async function acquireContended(
    request: LeaseRequest,
    held?: Lease,
  ): Promise<[LeaseAnswer, SqlResult | undefined]> {
    const sentMs = clock.monotonicMs()
    waiters.add(request)
    const key = keyOf(request.name)
    const { nowMs, results } = await tokens.run(1, (now) => [
      ...(held ? [releaseLeases([[key, Number(held.token)]], now)] : []),
      ...acquireStatements({ ...request, key }, now),
    ])
    // Two results of `acquireStatements` name waiters to wake: the first, `probeWaiters`, and the last but one,
    // `beginTurns`.
    waiters.wake(results[held ? 1 : 0])
    waiters.wake(results.at(-2))
    const { token, ms } = parseAcquireResult(
      results.at(-1)?.rows[0],
      nowMs,
      request.line !== undefined,
    )
    if (token < 0) waiters.remove(request.attemptId)
    // The process that watches a turn may exit, so a fair waiter also polls.
    const polls = token === 0 && (request.line?.fair || request.shared !== undefined)
    return [toResult(request, sentMs, token, polls ? Math.min(ms, turnMs) : ms), results[0]]
  }

  return {
    capabilities,

    async acquire(request) {
      requireRequest(request, capabilities)
      if (!isShared(request) && !waiters.isWaiting(request.attemptId)) {
        const sentMs = clock.monotonicMs()
        const token = await locks.acquire(request)
        if (token !== undefined) return toResult(request, sentMs, token, request.ttlMs)
      }
      const [result] = await acquireContended(request)
      return result
    },

    async renew(lease, ttlMs) {
      requireLeaseName(lease.name)
      requireTtl(ttlMs, capabilities)
      const nowMs = clock.monotonicMs()
      const statement = renewLease(keyOf(lease.name), Number(lease.token), nowMs, ttlMs)
      const { results } = await file.run({ statements: [statement], durability: 'relaxed' })
      const untilMs = Number(results[0]?.rows[0]?.until_ms ?? nowMs)
      return toRenewedLease(lease, nowMs, untilMs - nowMs)
    },

    async release(lease, next) {
      requireLeaseName(lease.name)
      if (!next) return { held: await locks.release(lease) }
      requireNext(lease, next, capabilities)
      const [result, released] = await acquireContended(next, lease)
      return { held: released?.rows.length === 1, next: result }
    },

    async withdraw(name, attemptId) {
      requireLeaseName(name)
      requireAttempt(attemptId)
      waiters.remove(attemptId)
      const key = keyOf(name)
      const turns = beginTurns([[key]], clock.monotonicMs())
      const statements = [...withdrawStatements(key, attemptId), turns]
      const { results } = await file.run({ statements, durability: 'relaxed' })
      waiters.wake(results.at(-1))
    },

    async read(name) {
      requireLeaseName(name)
      const nowMs = clock.monotonicMs()
      const statements = [readHolders(keyOf(name), nowMs)]
      const { results } = await file.run({ statements, mode: 'read' })
      return (results[0]?.rows ?? []).map(({ token, holder, until_ms: untilMs }) => ({
        token: BigInt(Number(token)),
        holder: String(holder),
        remainingMs: Number(untilMs) - nowMs,
        heldMs: heldMsOf(BigInt(Number(token)), clock.wallMs()),
      }))
    },

    inspection: {
      async list(prefix, { after = '' } = {}) {
        const statements = [listKeys(keyOf(prefix), after, clock.monotonicMs())]
        const { results } = await file.run({ statements, mode: 'read' })
        const keys = (results[0]?.rows ?? []).map(({ key }) => String(key))
        const names = keys.map((key) => key.slice(keyOf('').length))
        const last = keys.at(-1)
        return last === undefined || keys.length < pageMax ? { names } : { names, next: last }
      },
      async evict(name) {
        requireLeaseName(name)
        const key = keyOf(name)
        const nowMs = clock.monotonicMs()
        const statements = [evictHolders(key, nowMs), beginTurns([[key]], nowMs)]
        const { results } = await file.run({ statements, durability: 'relaxed' })
        waiters.wake(results[1])
        return (results[0]?.changes ?? 0) > 0
      },
      async waiters(name) {
        requireLeaseName(name)
        const statements = [readWaiters(keyOf(name), clock.monotonicMs())]
        const { results } = await file.run({ statements, mode: 'read' })
        return (results[0]?.rows ?? []).map(({ waited_ms: waitedMs }) =>
          waitedMs === null ? {} : { waitedMs: Number(waitedMs) },
        )
      },
    },
  }
}

/**
 * Returns the token and time to live, or 0 and the time until the result can change without a wake-up. The token is -1 if the
 * wait queue is full.
 */
function parseAcquireResult(
  row: SqlRow | undefined,
  nowMs: number,
  wantsToWait: boolean,
): { readonly token: number; readonly ms: number } {
  const { token = null, until_ms: untilMs, free_ms: freeMs, turn_ms: endMs, stands } = row ?? {}
  if (token !== null) return { token: Number(token), ms: Number(untilMs) - nowMs }
  const delaysMs = [freeMs, endMs].flatMap((at) => (typeof at === 'number' ? [at - nowMs] : []))
  return { token: wantsToWait && !stands ? -1 : 0, ms: Math.min(retryMaxMs, ...delaysMs) }
}
