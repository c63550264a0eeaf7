/**
 * The health of the endpoints of a pool. Failed or slow calls eject an endpoint, failed checks make it
 * unhealthy, and a new or recovered one gets a slow start.
 *
 * An endpoint is `excluded` from picks exactly while it is ejected, unhealthy or `starting`. The sets nest:
 * `unchecked` ⊆ `starting` ⊆ `excluded` ⊆ `tracked`. After any change of an endpoint's ejection or health, `onHealthChange`
 * brings `excluded`, `usableWeight`, the slow start and the panic mode up to date.
 *
 * Each process decides from its own observations, so processes can disagree.
 */
import type { Observer } from '../../../core/observability/observer.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { CallResult } from '../balancing/picker.ts'
import type { Endpoint } from '../endpoint.ts'
import { type ActiveChecks, checkEndpoint } from './active-checks.ts'
import {
  type Ejection,
  eject,
  failuresMax,
  neverEjected,
  recordSuccess,
} from './outlier-ejection.ts'
import { type Latency, recordLatency, unknownLatency } from './slow-outliers.ts'
import { type SlowStart, slowStart } from './slow-start.ts'

export interface HealthTableOptions {
  readonly runtime: Pick<Runtime, 'clock' | 'random' | 'timers' | 'tasks'>
  readonly observer: Pick<Observer, 'event'>
  /** For events. */
  readonly service: string
  /** Default: none, so only the results of calls count. */
  readonly checks?: ActiveChecks | undefined
  /** Whether the endpoints of the first list have just started too, and not only this process. Default `false`. */
  readonly isCanary?: boolean | undefined
  /** Default 0: a new endpoint gets its whole share at once. */
  readonly slowStartMs?: number | undefined
  /**
   * The panic threshold. While less than this share of the endpoints is usable, first attempts go to all of them, since the
   * few would be crushed. Default 0.3: one of three carries on alone, one of four does not. 0: never.
   */
  readonly panicShare?: number | undefined
}

export type EndpointState = 'healthy' | 'warming' | 'ejected' | 'unhealthy'

export interface HealthTable {
  /** The ids of the ejected, the unhealthy, and the new ones that have not passed a check yet. */
  readonly excluded: ReadonlySet<string>
  readonly ramp: SlowStart
  tracked(): ReadonlyMap<string, Readonly<EndpointHealth>>
  usableWeight(): number
  isPanicking(): boolean
  /** Set while the first list is being checked, for at most half a second. */
  checking(): Promise<void> | undefined
  /** Whether an endpoint is past its startup, even if it has failed since. */
  hasStarted(): boolean
  update(endpoints: readonly Endpoint[]): void
  /** Ends the ejections whose time is over. */
  readmit(): void
  /** @param avoided the endpoints that could not have got this call, and so are no measure for it. */
  reportLatency(id: string, result: CallResult, tookMs: number, avoided?: ReadonlySet<string>): void
  /** `undefined`: not listed, or drained. */
  stateOf(id: string): EndpointState | undefined
  /** What is wrong with it. A failing endpoint stays `healthy` while too many others are ejected. */
  reasonOf(id: string): string | undefined
  /** Counts a call, also one that went to an endpoint without a pick, as in a sticky session. */
  report(id: string, result: CallResult, cause?: string): void
  /** Ends the checks. An empty list does so too, until the next list. */
  close(): void
}

interface EndpointHealth extends Ejection, Latency {
  endpoint: Endpoint
  isUnhealthy: boolean
  checkFailure?: string | undefined
  /** Why it was ejected, or would be. The next good call clears it. */
  reason?: string | undefined
  /** Ends the endpoint's active checks. */
  checking?: AbortController
}

/** An ejection must not take the excluded share above this. If more endpoints fail, the fault is probably elsewhere. */
const ejectedShareMax = 0.5
/** How many other endpoints the latency of a call is compared with. */
const peersMax = 8
const firstChecksMs = 500

export function healthTable(options: HealthTableOptions): HealthTable {
  const { runtime, observer, service, checks, slowStartMs = 0, panicShare = 0.3 } = options
  const { clock, random } = runtime
  const ramp = slowStart(clock, slowStartMs)
  /** The listed endpoints that have a weight, by id. */
  let tracked = new Map<string, EndpointHealth>()
  const ejected = new Set<EndpointHealth>()
  const excluded = new Set<string>()
  /** New endpoints that have not passed a check yet. They count neither towards panic nor towards the limit of ejections. */
  const starting = new Set<string>()
  /** Those of the first list, until their first result. They are new only to this process, so any result ends their start. */
  const unchecked = new Set<string>()
  /** Pending until `unchecked` is empty, which `onAllChecked` signals, or until `firstChecksMs` has passed. */
  let checking: Promise<void> | undefined
  let onAllChecked = (): void => {}
  /** The sum of the weights of the endpoints that are not excluded. */
  let usableWeight = 0
  /** No ejection ends before this, so most calls of `readmit` need not look at the endpoints. */
  let nextReturnMs = Number.POSITIVE_INFINITY
  let isPanicking = false
  let isClosed = false
  let hasHadEndpoints = false

  function checkPanic(): void {
    const usable = tracked.size - excluded.size
    const listed = tracked.size - starting.size
    const hasTooFew = usable < listed * panicShare
    if (unchecked.size > 0 || isPanicking === hasTooFew) return
    isPanicking = hasTooFew
    const fields = { service, usable, listed }
    if (isPanicking) observer.event('panicBegan', fields)
    else observer.event('panicEnded', fields)
  }

  function onHealthChange(health: EndpointHealth, isSilent = false): void {
    const { id, instance, weight } = health.endpoint
    const isExcluded = health.isUnhealthy || ejected.has(health)
    if (isExcluded === excluded.has(id)) return
    usableWeight += isExcluded ? -weight : weight
    if (isExcluded) {
      excluded.add(id)
      ramp.end(id)
    } else {
      excluded.delete(id)
      ramp.begin(health.endpoint)
      if (!isSilent) observer.event('endpointReturned', { service, instance })
    }
    checkPanic()
  }

  function readmit(): void {
    if (ejected.size === 0) return
    const nowMs = clock.monotonicMs()
    if (nowMs < nextReturnMs) return
    nextReturnMs = Number.POSITIVE_INFINITY
    for (const health of ejected) {
      if (health.untilMs > nowMs) nextReturnMs = Math.min(nextReturnMs, health.untilMs)
      else ejected.delete(health)
      onHealthChange(health)
    }
  }

  const mayEject = (): boolean =>
    excluded.size - starting.size + 1 <= (tracked.size - starting.size) * ejectedShareMax

  function beginEjection(health: EndpointHealth): void {
    eject(health, clock.monotonicMs(), random.fraction('outlier-ejection'))
    ejected.add(health)
    nextReturnMs = Math.min(nextReturnMs, health.untilMs)
  }

  /** A slow endpoint is better than a failing one, and gives up its place among the ejected. */
  function makeRoom(): void {
    if (mayEject()) return
    const slow = [...ejected].find((other) => other.failures === 0)
    if (slow === undefined) return
    ejected.delete(slow)
    onHealthChange(slow)
  }

  function recordFailure(health: EndpointHealth, cause: string | undefined): void {
    const failures = ++health.failures
    if (failures < failuresMax) return
    health.reason = `failed ${failures} calls in a row${cause ? `: ${cause.slice(0, 200)}` : ''}`
    makeRoom()
    if (!mayEject()) return
    beginEjection(health)
    const { instance } = health.endpoint
    const fields = { service, instance, failures, forMs: health.forMs }
    observer.event('endpointEjected', cause === undefined ? fields : { ...fields, error: cause })
    onHealthChange(health)
  }

  function report(id: string, result: CallResult, cause?: string): void {
    const health = tracked.get(id)
    // Ignore calls that were already in flight when the endpoint was excluded.
    if (health === undefined || excluded.has(id)) return
    if (result === 'failed') recordFailure(health, cause)
    if (result !== 'succeeded') return
    health.reason = undefined
    recordSuccess(health, clock)
  }

  function reportLatency(
    id: string,
    result: CallResult,
    tookMs: number,
    avoided?: ReadonlySet<string>,
  ): void {
    const health = tracked.get(id)
    const isAbandoned = result === 'cancelled'
    if (health === undefined || excluded.has(id)) return
    if (result === 'failed' || (isAbandoned && tookMs === 0)) return
    const call = { tookMs, nowMs: clock.monotonicMs(), isAbandoned }
    const reason = recordLatency(health, call, () => peersOf(id, tracked, avoided ?? excluded))
    if (reason === undefined || !mayEject()) return
    health.reason = reason
    beginEjection(health)
    // No failures mark the ejection as one for slowness: see `makeRoom`.
    health.failures = 0
    const { instance } = health.endpoint
    observer.event('slowEndpointEjected', { service, instance, reason, forMs: health.forMs })
    onHealthChange(health)
  }

  /** Takes a verdict of the active checks. @param error `undefined` if the endpoint is healthy. */
  function onChecked(health: EndpointHealth, error: string | undefined): void {
    const { id, instance } = health.endpoint
    const wasUnhealthy = health.isUnhealthy
    const isFirst = unchecked.delete(id)
    if (error === undefined || isFirst) starting.delete(id)
    else if (!excluded.has(id)) makeRoom()
    health.isUnhealthy = error !== undefined
    health.checkFailure = error
    if (health.isUnhealthy) observer.event('healthCheckFailed', { service, instance, error })
    onHealthChange(health, !wasUnhealthy)
    if (!isFirst) return
    ramp.end(id)
    checkPanic()
    if (unchecked.size === 0) onAllChecked()
  }

  function awaitFirstChecks(): void {
    const checked = new Promise<void>((resolve) => {
      onAllChecked = resolve
    })
    checking = settledWithin(runtime.timers, firstChecksMs, checked).then(() => {
      checking = undefined
    })
  }

  function track(endpoint: Endpoint): EndpointHealth {
    const health: EndpointHealth = {
      ...neverEjected(),
      ...unknownLatency(),
      endpoint,
      isUnhealthy: false,
    }
    // Endpoints of the first list are new only to this process, so they get no slow start.
    if (tracked.size > 0) ramp.begin(endpoint)
    if (checks === undefined || isClosed) return health
    health.checking = new AbortController()
    const { signal } = health.checking
    if (!hasHadEndpoints && !options.isCanary) unchecked.add(endpoint.id)
    starting.add(endpoint.id)
    excluded.add(endpoint.id)
    ramp.end(endpoint.id)
    runtime.tasks.spawn(`health checks of ${endpoint.instance}`, () =>
      checkEndpoint(runtime, checks, endpoint, signal, (error) => onChecked(health, error)),
    )
    return health
  }

  function update(endpoints: readonly Endpoint[]): void {
    const next = new Map<string, EndpointHealth>()
    usableWeight = 0
    for (const endpoint of endpoints) {
      if (endpoint.weight === 0 || next.has(endpoint.id)) continue
      const health = tracked.get(endpoint.id) ?? track(endpoint)
      health.endpoint = endpoint
      next.set(endpoint.id, health)
      if (!excluded.has(endpoint.id)) usableWeight += endpoint.weight
    }
    for (const [id, health] of tracked) {
      if (next.has(id)) continue
      health.checking?.abort()
      ejected.delete(health)
      excluded.delete(id)
      starting.delete(id)
      unchecked.delete(id)
      ramp.end(id)
    }
    tracked = next
    if (unchecked.size === 0) onAllChecked()
    else if (!hasHadEndpoints) awaitFirstChecks()
    hasHadEndpoints ||= next.size > 0
    checkPanic()
  }

  return {
    excluded,
    ramp,
    tracked: () => tracked,
    usableWeight: () => usableWeight,
    isPanicking: () => isPanicking,
    checking: () => checking,
    hasStarted: () => tracked.size > starting.size,
    update,
    readmit,
    report,
    reportLatency,
    reasonOf(id) {
      const health = tracked.get(id)
      return health?.isUnhealthy
        ? `fails its health checks: ${health.checkFailure}`
        : health?.reason
    },
    stateOf(id) {
      readmit()
      const health = tracked.get(id)
      if (health === undefined) return undefined
      if (health.isUnhealthy) return 'unhealthy'
      if (ejected.has(health)) return 'ejected'
      // A sticky session stays on an endpoint whose first check is under way.
      return ramp.warming.has(id) || starting.has(id) ? 'warming' : 'healthy'
    },
    close() {
      isClosed = true
      onAllChecked()
      for (const health of tracked.values()) health.checking?.abort()
    },
  }
}

function peersOf(
  id: string,
  tracked: ReadonlyMap<string, Latency>,
  avoided: ReadonlySet<string>,
): Latency[] {
  const peers: Latency[] = []
  for (const [other, latency] of tracked) {
    if (other === id || avoided.has(other)) continue
    peers.push(latency)
    if (peers.length === peersMax) break
  }
  return peers
}
