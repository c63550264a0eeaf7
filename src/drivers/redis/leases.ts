/**
 * `LeaseStore` on Redis. Operations on uncontended locks are batched into one call of a short script. Any other operation is
 * one script call, and one more each time that a fast path declines it.
 *
 * There are three families of script. Those for a single key (`fastLock…` and `handOverLockScript`) are fast paths,
 * which leave any other case to the next family. The lock scripts of `lease-scripts.ts` also keep the wait queue. Those
 * of `shared-lease-scripts.ts` serve semaphores and read-write locks. A lock script fails on a name that is shared, and
 * `ifShared` then runs its counterpart.
 */
import { OutcomeUnknownError } from '../../core/errors/errors.ts'
import type {
  Lease,
  LeaseAnswer,
  LeaseCapabilities,
  LeaseInspection,
  LeaseRequest,
  LeaseStore,
  Released,
} from '../../core/ports/lease-store.ts'
import { createBatcher } from '../../core/primitives/calls/batcher.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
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
import type { RedisConnection } from './client.ts'
import {
  acquireLockScript,
  evictLockScript,
  fastLockBatchScript,
  fastLockScript,
  handOverLockScript,
  releaseLockScript,
  renewLockScript,
  turnMs,
  waitersScript,
  withdrawLockScript,
} from './lease-scripts.ts'
import { escapeGlob } from './namespace/prefix-move.ts'
import {
  acquireSharedScript,
  evictSharedScript,
  heldScript,
  ifShared,
  readScript,
  releaseSharedScript,
  renewSharedScript,
  withdrawSharedScript,
} from './shared-lease-scripts.ts'

const capabilities: LeaseCapabilities = {
  fencing: 'until-failover',
  line: 'leased',
  turnMs,
  preventsStarvation: true,
  ttlScope: 'lease',
  ttlMinMs: 10,
  ttlStepMs: 1,
  capacityMax: 1_000,
  shared: true,
  forgets: 'on-failover',
  notes:
    'A failover can lose the last leases; a restart loses them, too, unless `appendfsync` is `always`. Tokens start at ' +
    "the server's clock, so they repeat only if that was set back by more than a minute or by more than a failover " +
    'took. Needs `maxmemory-policy noeviction`.',
}

export interface RedisLeasesOptions {
  readonly namespace: string
  readonly runtime: Pick<Runtime, 'clock' | 'timers' | 'random'>
}

interface FastLockRequest {
  readonly key: string
  readonly owner: string
  /** 0 means a release. */
  readonly ttlMs: number
}

export function redisLeases(
  connection: RedisConnection,
  { namespace, runtime }: RedisLeasesOptions,
): LeaseStore {
  const { clock, timers, random } = runtime
  const prefix = `holdfast:lease:{${scopeOf(namespace, '')}`
  const keyOf = (name: string): string => `${prefix}${name}}`
  const leaseKeys = (name: string): readonly string[] => {
    const key = keyOf(name)
    return [key, `${key}:line`, `${key}:notes`, `${key}:deadlines`, `${key}:arrivals`]
  }
  const channel = `holdfast:wake:${random.id('redis-leases')}`
  const wakes = leaseWakes(timers, channel, (...args) => connection.subscribe(...args))
  /** Leases that are known to be shared, so that their calls skip the lock scripts. This only saves a round trip. */
  const sharedLeases = new WeakSet<Lease>()

  /** Resolves to -1 if the full script must decide. */
  const tryFastPath = createBatcher<FastLockRequest, number>({
    // Batches are small, so that client and server work in parallel. In a cluster each name has its own slot.
    sizeMax: connection.isCluster ? 1 : 24,
    inFlightMax: Number.POSITIVE_INFINITY,
    defer: (flush) => process.nextTick(flush),
    send(requests) {
      const keys: string[] = []
      const values: (string | number)[] = []
      for (const { key, owner, ttlMs } of requests) {
        keys.push(key)
        values.push(owner, ttlMs)
      }
      return connection.script(fastLockBatchScript, keys, values) as Promise<number[]>
    },
    sendAlone: ({ key, owner, ttlMs }) =>
      connection.script(fastLockScript, [key], [owner, ttlMs]) as Promise<number>,
  })

  function toResult(request: LeaseRequest, sentMs: number, token: number, ms: number): LeaseAnswer {
    const result = toLeaseResult(request, sentMs, { token: BigInt(token), ms })
    if (result.lease) {
      wakes.forget(request.attemptId)
      if (isShared(request)) sharedLeases.add(result.lease)
    } else if (request.line && !wakes.isSubscribed()) {
      // A reserved name is idle until its waiter asks, so one without pub/sub polls well within its turn.
      const pollMs = Math.max(10, Math.ceil(wakes.waitedMs(request.attemptId, sentMs) / 16))
      return { askAgainInMs: Math.min(result.askAgainInMs, pollMs, turnMs / 2) }
    }
    return result
  }

  /** Prepares for a wake-up, and returns the arguments that describe the request to a script. */
  async function register(request: LeaseRequest): Promise<(string | number)[]> {
    const { attemptId, ttlMs, holder = '' } = request
    const place = await wakes.registerWaiter(request)
    const waitedMs = wakes.waitedMs(attemptId, clock.monotonicMs())
    return [attemptId, ttlMs, holder, place, channel, waitedMs]
  }

  /** The full acquire, with wait queues, semaphores and readers. */
  async function acquireContended(request: LeaseRequest): Promise<LeaseAnswer> {
    const { name, shared, capacity = 1 } = request
    const sentMs = clock.monotonicMs()
    const values = await register(request)
    if (isShared(request)) values.push(shared ? 's' : 'x', shared === undefined ? capacity : 0)
    const script = isShared(request) ? acquireSharedScript : acquireLockScript
    const reply = await connection.script(script, leaseKeys(name), values)
    return toResult(request, sentMs, ...(reply as [number, number]))
  }

  const releaseShared: LeaseStore['release'] = async ({ name, attemptId }, next) => {
    const held = (await connection.script(releaseSharedScript, leaseKeys(name), [attemptId])) === 1
    return next ? acquireAfterRelease(held, next) : { held }
  }

  async function acquireAfterRelease(held: boolean, next: LeaseRequest): Promise<Released> {
    try {
      return { held, next: await acquireContended(next) }
    } catch (cause) {
      // The lease was released whatever happened to the next attempt, so the outcome "not applied" would be wrong.
      throw new OutcomeUnknownError(`"${next.name}" was released, but not handed over`, { cause })
    }
  }

  const releaseContended: LeaseStore['release'] = async (lease, next) => {
    const sentMs = clock.monotonicMs()
    const nextValues = next ? await register(next) : ['']
    const values = [lease.attemptId, padToken(lease), ...nextValues]
    try {
      const reply = await connection.script(releaseLockScript, leaseKeys(lease.name), values)
      const [held, token, ms] = reply as [number, number, number]
      if (!next) return { held: held === 1 }
      return { held: held === 1, next: toResult(next, sentMs, token, ms) }
    } catch (error) {
      return ifShared(() => releaseShared(lease, next))(error)
    }
  }

  return {
    capabilities,
    inspection: redisLeaseInspection(connection, prefix, leaseKeys),

    async acquire(request) {
      requireRequest(request, capabilities)
      const { name, ttlMs, attemptId, holder = '' } = request
      if (!isShared(request) && !wakes.isWaiting(attemptId)) {
        const sentMs = clock.monotonicMs()
        const token = await tryFastPath({
          key: keyOf(name),
          owner: `${attemptId} ${holder}`,
          ttlMs,
        })
        if (token > 0) return toResult(request, sentMs, token, ttlMs)
      }
      return acquireContended(request)
    },

    async renew(lease, ttlMs) {
      requireLeaseName(lease.name)
      requireTtl(ttlMs, capabilities)
      const keys = leaseKeys(lease.name)
      const sentMs = clock.monotonicMs()
      const isSharedLease = sharedLeases.has(lease)
      const renewShared = () => connection.script(renewSharedScript, keys, [lease.attemptId, ttlMs])
      const ms = await (isSharedLease
        ? renewShared()
        : connection
            .script(renewLockScript, keys, [lease.attemptId, padToken(lease), ttlMs])
            .catch(ifShared(renewShared)))
      const renewed = toRenewedLease(lease, sentMs, Number(ms))
      if (isSharedLease) sharedLeases.add(renewed)
      return renewed
    },

    async release(lease, next) {
      requireLeaseName(lease.name)
      if (next) requireNext(lease, next, capabilities)
      if (sharedLeases.has(lease)) return releaseShared(lease, next)
      const key = keyOf(lease.name)
      const owner = `${padToken(lease)}${lease.attemptId} `
      if (!next) {
        if ((await tryFastPath({ key, owner, ttlMs: 0 })) === 1) return { held: true }
      } else if (next.line && !next.line.fair && !isShared(next)) {
        const sentMs = clock.monotonicMs()
        const values = [owner, `${next.attemptId} ${next.holder ?? ''}`, next.ttlMs]
        const token = (await connection.script(handOverLockScript, [key], values)) as number
        // A positive token is the next holder's. A negative one means released but not handed over, and 0 that nothing
        // was done.
        if (token > 0) return { held: true, next: toResult(next, sentMs, token, next.ttlMs) }
        if (token < 0) return acquireAfterRelease(true, next)
      }
      return releaseContended(lease, next)
    },

    async withdraw(name, attemptId) {
      requireLeaseName(name)
      requireAttempt(attemptId)
      wakes.forget(attemptId)
      const keys = leaseKeys(name)
      const values = [attemptId, channel]
      await connection
        .script(withdrawLockScript, keys, values)
        .catch(ifShared(() => connection.script(withdrawSharedScript, keys, values)))
    },

    async read(name) {
      requireLeaseName(name)
      const holders = await connection.script(readScript, leaseKeys(name), [])
      return (holders as [string, string, number, number][]).map(([token, holder, ms, nowMs]) => ({
        token: BigInt(token),
        holder,
        remainingMs: Math.max(0, Number(ms)),
        heldMs: heldMsOf(BigInt(token), nowMs),
      }))
    },
  }
}

const padToken = ({ token = 0n }: Lease): string => String(token).padStart(16, '0')

/** How many keys the server scans for one page. That blocks its single thread for a few milliseconds. */
const scanCount = 1_000

/** `LeaseInspection` on Redis: lists the held names by scanning keys, evicts their holders, and reads wait queues. */
function redisLeaseInspection(
  connection: RedisConnection,
  keyPrefix: string,
  leaseKeys: (name: string) => readonly string[],
): LeaseInspection {
  return {
    async list(prefix, { after = '0/0' } = {}) {
      const [index, cursor = '0'] = after.split('/') // The primary's index, and its SCAN cursor.
      const [primary, ...remainingPrimaries] = (await connection.primaries()).slice(Number(index))
      if (!primary) return { names: [] }
      const pattern = `${escapeGlob(connection.keyPrefix + keyPrefix + prefix)}*}`
      const scan = ['SCAN', cursor, 'MATCH', pattern, 'COUNT', scanCount]
      const [next, prefixedKeys] = (await primary.command(...scan)) as [string, string[]]
      const keys = prefixedKeys.map((key) => key.slice(connection.keyPrefix.length))
      const groups = connection.isCluster ? keys.map((key) => [key]) : [keys]
      const requests = groups.map((group) => connection.script(heldScript, group, []))
      const held = (await Promise.all(requests)).flat()
      const names = keys
        .filter((_, at) => held[at] === 1)
        .map((key) => key.slice(keyPrefix.length, -1))
      if (next !== '0') return { names, next: `${index}/${next}` }
      return remainingPrimaries.length === 0 ? { names } : { names, next: `${Number(index) + 1}/0` }
    },
    async evict(name) {
      requireLeaseName(name)
      const keys = leaseKeys(name)
      const evicted = await connection
        .script(evictLockScript, keys, [])
        .catch(ifShared(() => connection.script(evictSharedScript, keys, [])))
      return evicted === 1
    },
    async waiters(name) {
      requireLeaseName(name)
      const waiters = await connection.script(waitersScript, leaseKeys(name), [])
      return (waiters as ([number, string] | [])[]).map((waiter) =>
        waiter.length === 0 ? {} : { holder: waiter[1], waitedMs: waiter[0] },
      )
    },
  }
}
