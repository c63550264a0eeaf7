/**
 * Redlock: leases granted by a majority of independent Redis masters (S. Sanfilippo, "Distributed locks with Redis"). It
 * survives the loss of a minority, without replicas or failovers.
 *
 * It does not guarantee mutual exclusion. There are no fencing tokens, so a holder that was paused past its deadline can still
 * write, and a clock jump on a master ends a lock early (M. Kleppmann, "How to do distributed locking", 2016). Sanfilippo's
 * reply is that the holder's own deadline covers everything except a pause between the check and the action. Where two
 * simultaneous holders would do harm, use an engine with fencing tokens.
 */

import {
  InvalidArgumentError,
  LeaseLostError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../core/errors/errors.ts'
import { requireInteger, requireList, requireOptions } from '../../core/options/arguments.ts'
import type { MisuseContext } from '../../core/options/misuse.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import type { Driver } from '../../core/ports/driver.ts'
import {
  type LeaseAnswer,
  type LeaseCapabilities,
  type LeaseRequest,
  type LeaseStore,
  leaseDriftMargin,
} from '../../core/ports/lease-store.ts'
import type { Outage } from '../../core/runtime/lifecycle/outage.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { noClientError } from '../shared/connection/url.ts'
import {
  requireAttempt,
  requireLeaseName,
  requireNext,
  requireRequest,
  requireTtl,
} from '../shared/lease-arguments.ts'
import { scopeOf } from '../shared/names.ts'
import { leasePolls } from '../shared/polling/lease-polls.ts'
import { createRedisConnection, type RedisClient, type RedisConnection } from './client.ts'
import { isVoteDecided, quorumOf, type Tally, vote } from './redlock-votes.ts'
import { createClientSource } from './server/client-source.ts'
import { requireRecentClient } from './server/client-versions.ts'

// The Redlock scripts, each of which runs on one master. A lock is a string: the attempt id, a space and the holder's label.
// Every reply starts with 1 or 0 for whether the attempt holds the lock, followed by the time to live in milliseconds.

const readLock = `
  local value = redis.call('GET', KEYS[1])
  local left = math.max(redis.call('PTTL', KEYS[1]), 0)
  local mine = value and string.match(value, '^[^ ]+') == ARGV[1]`

/**
 * ARGV: attempt, time to live, holder, restart delay, and an attempt to release first (or an empty string). The reply says
 * `held` if that attempt had the lock. A master that has just started may have lost a lock, so it does not vote until all such
 * locks have expired.
 */
const voteScript: string = `${readLock}
  local held = ''
  if value and string.match(value, '^[^ ]+') == ARGV[5] then
    redis.call('DEL', KEYS[1])
    value = false
    held = 'held'
  end
  if mine then return {1, left, held} end
  if value then return {0, left, held} end
  local delay = tonumber(ARGV[4])
  if delay > 0 then
    local up = tonumber(string.match(redis.call('INFO', 'server'), 'uptime_in_seconds:(%d+)')) * 1000
    if up <= delay then return {0, delay - up + 1000, held == '' and 'warming' or held} end
  end
  redis.call('SET', KEYS[1], ARGV[1] .. ' ' .. ARGV[3], 'PX', ARGV[2])
  return {1, tonumber(ARGV[2]), held}`

/** ARGV: attempt, time to live. It never shortens the lease. */
const extendScript: string = `${readLock}
  if not mine then return {0, left} end
  if tonumber(ARGV[2]) > left then redis.call('PEXPIRE', KEYS[1], ARGV[2]) end
  return {1, math.max(left, tonumber(ARGV[2]))}`

/** ARGV: attempt. */
const releaseScript: string = `${readLock}
  if not mine then return {0, 0} end
  redis.call('DEL', KEYS[1])
  return {1, left}`

const readScript = `
  local value = redis.call('GET', KEYS[1])
  if not value then return {0, 0} end
  return {1, math.max(redis.call('PTTL', KEYS[1]), 0), value}`

const capabilities: LeaseCapabilities = {
  fencing: 'none',
  line: 'none',
  turnMs: 0,
  ttlScope: 'lease',
  ttlMinMs: 100,
  ttlStepMs: 1,
  capacityMax: 1,
  shared: false,
  forgets: 'on-restart',
  notes:
    'No tokens: two holders at once must do no harm. Masters without `appendfsync always` need a `restartDelayMs` as ' +
    'long as the longest time to live: a master that forgot a lock in a restart could else vote for a second holder.',
}

export interface RedlockOptions {
  /**
   * How long after its start a master has no vote, 0 to 86_400_000. Set it to at least the longest `ttlMs` in use; 0
   * is safe only with `appendonly yes` and `appendfsync always`. It also delays the first lock of a new installation.
   * @defaultValue 0
   */
  readonly restartDelayMs?: number
}

const mastersMax = 15
const knownOptions = optionNames<RedlockOptions>({ restartDelayMs: true })

/**
 * Creates a driver for locks that a majority of independent Redis masters grants (Redlock). It has no fencing tokens,
 * so locks need `fence: false`.
 * @param clients 3 to 15 masters without replicas, usually 5: URLs, or clients of ioredis or node-redis.
 * @example
 * const leases = redlock(['redis://a', 'redis://b', 'redis://c'], { restartDelayMs: 30_000 })
 */
export function redlock(
  clients: readonly (string | RedisClient)[],
  options: RedlockOptions = {},
): Driver<'leases'> {
  requireList('clients of redlock()', clients, mastersMax)
  for (const client of clients) {
    requireRecentClient(Object(client))
    if (typeof client === 'string' || typeof client?.duplicate === 'function') continue
    throw noClientError(
      'a client of redlock()',
      client,
      'a client of ioredis or node-redis, or a redis:// URL',
    )
  }
  const sources = clients.map((client) => createClientSource('redlock()', client))
  if (clients.length < 3) {
    const message = `redlock() has ${clients.length} clients; expected 3 or more, because 2 tolerate no failure`
    throw new InvalidArgumentError(message)
  }
  requireOptions('options of redlock()', options)
  const { restartDelayMs = 0 } = options
  requireInteger('restartDelayMs', restartDelayMs, 0, 86_400_000)
  return {
    name: 'redlock',
    offers: { leases: true },
    async open(context) {
      checkOptionNames(context, 'redlock()', options, knownOptions)
      const { runtime, namespace } = context
      const loaded = await Promise.all(sources.map(({ load }) => load()))
      const { outages, close: closeOutages } = driverOutages(context)
      const connections = loaded.map((client) =>
        createRedisConnection(client, { timers: runtime.timers }),
      )
      const masters = connections.map((connection, index) =>
        withOutageReports(connection, outages(`master ${index + 1} of redlock()`)),
      )
      checkIndependence(context, connections)
      return {
        leases: redlockLeases(masters, { ...options, runtime, namespace, context }),
        async close() {
          closeOutages()
          for (const master of masters) master.close()
        },
      }
    },
  }
}

/** Reports a master's failures, which no caller would see while a majority works. */
function withOutageReports(master: RedisConnection, outage: Outage): RedisConnection {
  return { ...master, script: (...call) => outage.track(master.script(...call)) }
}

export interface RedlockLeasesOptions extends RedlockOptions {
  readonly namespace: string
  readonly context?: MisuseContext
  readonly runtime: Pick<Runtime, 'clock' | 'timers' | 'random'>
}

export function redlockLeases(
  masters: readonly Pick<RedisConnection, 'script'>[],
  { namespace, runtime, context, restartDelayMs = 0 }: RedlockLeasesOptions,
): LeaseStore {
  const { clock, timers, random } = runtime
  const quorum = quorumOf(masters.length)
  let isWarmingUp = false
  const polls = leasePolls(random)

  function broadcast(
    name: string,
    [script, ...values]: readonly [script: string, ...(string | number)[]],
    { withinMs = 1_000, isDecided = hasQuorumReplied } = {},
  ): Promise<Tally> {
    const keys = [`holdfast:redlock:${scopeOf(namespace, name)}`]
    const options = { timers, masters: masters.length, withinMs, isDecided }
    return vote(options, async (master) => masters[master]?.script(script, keys, values))
  }
  const hasQuorumReplied = ({ yes, no }: Tally): boolean => yes.length + no.length >= quorum
  const isDecided = (tally: Tally): boolean => isVoteDecided(tally, masters.length)

  /** A master must reply within a small fraction of the lock's time to live. */
  const voteOptions = (ttlMs: number) => ({ withinMs: Math.min(1_000, ttlMs / 4), isDecided })

  /** Releases on all masters, including those whose reply was lost. Each master receives this after the earlier requests. */
  const releaseOnAll = (name: string, attemptId: string): Promise<Tally> =>
    broadcast(name, [releaseScript, attemptId])

  /** The lock is valid for as long as a quorum of masters still has it. */
  const computeDeadline = (sentMs: number, { yes }: Tally): number => {
    const longest = yes.map(({ ms }) => ms).toSorted((a, b) => b - a)
    return sentMs + (longest[quorum - 1] ?? 0) * (1 - leaseDriftMargin) - 2 // Redis expires keys to within a millisecond.
  }

  const requestVotes = (request: LeaseRequest, releasedId = ''): Promise<Tally> => {
    const { name, attemptId, ttlMs, holder = '' } = request
    const call = [voteScript, attemptId, ttlMs, holder, restartDelayMs, releasedId] as const
    return broadcast(name, call, voteOptions(ttlMs))
  }
  /**
   * Decides an acquire. It succeeds with a quorum that still has time left. If the missing replies could make a quorum,
   * the outcome is unknown. Otherwise the votes are given back, and the attempt is refused.
   */
  function toResult(request: LeaseRequest, sentMs: number, tally: Tally): LeaseAnswer {
    const { name, attemptId, ttlMs } = request
    const { yes, no, unknown } = tally
    const validUntilMs = computeDeadline(sentMs, tally)
    if (yes.length >= quorum && validUntilMs > clock.monotonicMs()) {
      polls.forget(attemptId)
      return { lease: { name, attemptId, validUntilMs } }
    }
    if (yes.length < quorum && yes.length + unknown >= quorum) throw unknownOutcomeError(tally)
    void releaseOnAll(name, attemptId) // A minority of votes would only block others.
    if (yes.length + no.length < quorum) throw unavailableError(tally)
    const warming = no.filter(({ text }) => text === 'warming').length
    const wasWarmingUp = isWarmingUp
    isWarmingUp = warming > masters.length - quorum
    if (context && isWarmingUp && !wasWarmingUp) reportWarmingUp(context, restartDelayMs)
    const endsInMs = Math.min(ttlMs, ...no.map(({ ms }) => ms))
    return { askAgainInMs: polls.nextInMs(request, Math.max(1, endsInMs)) }
  }

  return {
    capabilities,

    async acquire(request) {
      requireRequest(request, capabilities)
      requireRestartDelay(restartDelayMs, request.ttlMs)
      const sentMs = clock.monotonicMs()
      return toResult(request, sentMs, await requestVotes(request))
    },

    async renew(lease, ttlMs) {
      requireLeaseName(lease.name)
      requireTtl(ttlMs, capabilities)
      const { name, attemptId } = lease
      const sentMs = clock.monotonicMs()
      const lost = new LeaseLostError(`"${name}" is no longer held`, { details: { name } })
      if (sentMs >= lease.validUntilMs) throw lost
      const remainingMs = (lease.validUntilMs - sentMs) / (1 - leaseDriftMargin) + 4
      const wantedMs = Math.ceil(Math.max(ttlMs, remainingMs))
      const options = voteOptions(ttlMs)
      const isExtended = ({ yes }: Tally): boolean => yes.length >= quorum
      let tally = await broadcast(name, [extendScript, attemptId, wantedMs], {
        ...options,
        isDecided: isExtended,
      })
      // Masters that were unreachable or lost the lock can still join, as long as another master has it.
      if (tally.yes.length > 0 && tally.yes.length < quorum) {
        tally = await requestVotes({ name, attemptId, ttlMs: wantedMs })
      }
      if (tally.yes.length >= quorum) {
        const validUntilMs = Math.max(lease.validUntilMs, computeDeadline(sentMs, tally))
        return { ...lease, validUntilMs }
      }
      if (tally.no.length > masters.length - quorum) {
        void releaseOnAll(name, attemptId) // A minority of votes would only block others.
        throw lost
      }
      throw tally.unknown > 0 ? unknownOutcomeError(tally) : unavailableError(tally)
    },

    async release(lease, next) {
      requireLeaseName(lease.name)
      if (next) requireNext(lease, next, capabilities)
      const sentMs = clock.monotonicMs()
      const { name, attemptId } = lease
      const wasValid = sentMs < lease.validUntilMs
      // Any two quorums overlap, so at least one master that had the lock is among those that replied.
      if (next) {
        const tally = await requestVotes(next, attemptId)
        const wasFound = [...tally.yes, ...tally.no].some(({ text }) => text === 'held')
        return { held: wasValid && wasFound, next: toResult(next, sentMs, tally) }
      }
      const tally = await releaseOnAll(name, attemptId)
      if (!hasQuorumReplied(tally))
        throw tally.unknown > 0 ? unknownOutcomeError(tally) : unavailableError(tally)
      return { held: wasValid && tally.yes.length > 0 }
    },

    async withdraw(name, attemptId) {
      requireLeaseName(name)
      requireAttempt(attemptId)
      polls.forget(attemptId)
      const tally = await releaseOnAll(name, attemptId)
      if (!hasQuorumReplied(tally))
        throw tally.unknown > 0 ? unknownOutcomeError(tally) : unavailableError(tally)
    },

    async read(name) {
      requireLeaseName(name)
      const waitForAll = { isDecided: () => false }
      const tally = await broadcast(name, [readScript], waitForAll)
      if (!hasQuorumReplied(tally)) throw unavailableError(tally)
      const votes = new Map<string, { readonly ms: number; readonly holder: string }[]>()
      for (const { text, ms } of tally.yes) {
        const spaceIndex = text.indexOf(' ')
        const attemptId = text.slice(0, spaceIndex)
        const existing = votes.get(attemptId) ?? []
        votes.set(attemptId, [...existing, { ms, holder: text.slice(spaceIndex + 1) }])
      }
      const elected = [...votes.values()].find(({ length }) => length >= quorum)
      if (!elected) return []
      // A master that joined at a renewal does not know the holder.
      const holder = elected.find((entry) => entry.holder !== '')?.holder ?? ''
      return [{ holder, remainingMs: Math.min(...elected.map(({ ms }) => ms)) }]
    },
  }
}

const describeTally = ({ yes, no, unknown, unreachable }: Tally): string =>
  `${yes.length} masters agreed, ${no.length} refused, ${unknown} did not answer, ${unreachable} were unreachable`
const unknownOutcomeError = (tally: Tally): OutcomeUnknownError =>
  new OutcomeUnknownError(describeTally(tally))
const unavailableError = (tally: Tally): UnavailableError =>
  new UnavailableError(describeTally(tally))

// Checks for Redlock configurations that weaken its guarantees.

const runIdScript = `return string.match(redis.call('INFO', 'server'), 'run_id:(%x+)')`

/** Reports clients that connect to the same server. It runs in the background, because a minority may be down. */
function checkIndependence(
  { observer }: MisuseContext,
  masters: readonly Pick<RedisConnection, 'script'>[],
): void {
  const numberByRunId = new Map<unknown, number>()
  for (const [index, master] of masters.entries()) {
    master.script(runIdScript, ['holdfast:redlock'], []).then(
      (runId) => {
        const other = numberByRunId.get(runId)
        if (other !== undefined)
          observer.event('redlockServerShared', { first: other, second: index + 1 })
        else if (typeof runId === 'string') numberByRunId.set(runId, index + 1)
      },
      () => {}, // A master may forbid INFO, and one that is down is reported at its first vote.
    )
  }
}

/** @throws {InvalidArgumentError} */
function requireRestartDelay(restartDelayMs: number, ttlMs: number): void {
  if (restartDelayMs === 0 || restartDelayMs >= ttlMs) return
  throw new InvalidArgumentError(
    `restartDelayMs of redlock() is ${restartDelayMs}, below the ttlMs of ${ttlMs} of a lock, so a restarted master can vote for a second holder; raise it to the longest ttlMs`,
    { details: { restartDelayMs, ttlMs } },
  )
}

function reportWarmingUp({ observer }: MisuseContext, restartDelayMs: number): void {
  const message = `too many masters of redlock() started within restartDelayMs (${restartDelayMs}) and have no vote yet, so no lock can be acquired until then`
  observer.event('redlockWarmingUp', { restartDelayMs, message })
}
