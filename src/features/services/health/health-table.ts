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
import type { Clock } from '../../../core/runtime/clock.ts'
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

export class HealthTable {
  readonly ramp: SlowStart
  readonly #options: HealthTableOptions
  readonly #panicShare: number
  readonly #clock: Clock
  /** The listed endpoints that have a weight, by id. */
  #tracked = new Map<string, EndpointHealth>()
  readonly #ejected = new Set<EndpointHealth>()
  readonly #excluded = new Set<string>()
  /** New endpoints that have not passed a check yet. They count neither towards panic nor towards the limit of ejections. */
  readonly #starting = new Set<string>()
  /** Those of the first list, until their first result. They are new only to this process, so any result ends their start. */
  readonly #unchecked = new Set<string>()
  /** Pending until `unchecked` is empty, which `onAllChecked` signals, or until `firstChecksMs` has passed. */
  #checking: Promise<void> | undefined
  #onAllChecked = (): void => {}
  /** The sum of the weights of the endpoints that are not excluded. */
  #usableWeight = 0
  /** No ejection ends before this, so most calls of `readmit` need not look at the endpoints. */
  #nextReturnMs = Number.POSITIVE_INFINITY
  #isPanicking = false
  #isClosed = false
  #hasHadEndpoints = false

  constructor(options: HealthTableOptions) {
    this.#options = options
    this.#panicShare = options.panicShare ?? 0.3
    this.#clock = options.runtime.clock
    this.ramp = slowStart(this.#clock, options.slowStartMs ?? 0)
  }

  /** The ids of the ejected, the unhealthy, and the new ones that have not passed a check yet. */
  get excluded(): ReadonlySet<string> {
    return this.#excluded
  }

  tracked(): ReadonlyMap<string, Readonly<EndpointHealth>> {
    return this.#tracked
  }

  usableWeight(): number {
    return this.#usableWeight
  }

  isPanicking(): boolean {
    return this.#isPanicking
  }

  /** Set while the first list is being checked, for at most half a second. */
  checking(): Promise<void> | undefined {
    return this.#checking
  }

  /** Whether an endpoint is past its startup, even if it has failed since. */
  hasStarted(): boolean {
    return this.#tracked.size > this.#starting.size
  }

  update(endpoints: readonly Endpoint[]): void {
    const next = new Map<string, EndpointHealth>()
    this.#usableWeight = 0
    for (const endpoint of endpoints) {
      if (endpoint.weight === 0 || next.has(endpoint.id)) continue
      const health = this.#tracked.get(endpoint.id) ?? this.#track(endpoint)
      health.endpoint = endpoint
      next.set(endpoint.id, health)
      if (!this.#excluded.has(endpoint.id)) this.#usableWeight += endpoint.weight
    }
    for (const [id, health] of this.#tracked) {
      if (next.has(id)) continue
      health.checking?.abort()
      this.#ejected.delete(health)
      this.#excluded.delete(id)
      this.#starting.delete(id)
      this.#unchecked.delete(id)
      this.ramp.end(id)
    }
    this.#tracked = next
    if (this.#unchecked.size === 0) this.#onAllChecked()
    else if (!this.#hasHadEndpoints) this.#awaitFirstChecks()
    this.#hasHadEndpoints ||= next.size > 0
    this.#checkPanic()
  }

  /** Ends the ejections whose time is over. */
  readmit(): void {
    if (this.#ejected.size === 0) return
    const nowMs = this.#clock.monotonicMs()
    if (nowMs < this.#nextReturnMs) return
    this.#nextReturnMs = Number.POSITIVE_INFINITY
    for (const health of this.#ejected) {
      if (health.untilMs > nowMs) this.#nextReturnMs = Math.min(this.#nextReturnMs, health.untilMs)
      else this.#ejected.delete(health)
      this.#onHealthChange(health)
    }
  }

  /** Counts a call, also one that went to an endpoint without a pick, as in a sticky session. */
  report(id: string, result: CallResult, cause?: string): void {
    const health = this.#tracked.get(id)
    // Ignore calls that were already in flight when the endpoint was excluded.
    if (health === undefined || this.#excluded.has(id)) return
    if (result === 'failed') this.#recordFailure(health, cause)
    if (result !== 'succeeded') return
    health.reason = undefined
    recordSuccess(health, this.#clock)
  }

  /** @param avoided the endpoints that could not have got this call, and so are no measure for it. */
  reportLatency(
    id: string,
    result: CallResult,
    tookMs: number,
    avoided?: ReadonlySet<string>,
  ): void {
    const { observer, service } = this.#options
    const health = this.#tracked.get(id)
    const isAbandoned = result === 'cancelled'
    if (health === undefined || this.#excluded.has(id)) return
    if (result === 'failed' || (isAbandoned && tookMs === 0)) return
    const call = { tookMs, nowMs: this.#clock.monotonicMs(), isAbandoned }
    const reason = recordLatency(health, call, () =>
      peersOf(id, this.#tracked, avoided ?? this.#excluded),
    )
    if (reason === undefined || !this.#mayEject()) return
    health.reason = reason
    this.#beginEjection(health)
    // `#makeRoom` knows an ejection for slowness by its lack of failures.
    health.failures = 0
    const { instance } = health.endpoint
    observer.event('slowEndpointEjected', { service, instance, reason, forMs: health.forMs })
    this.#onHealthChange(health)
  }

  /** What is wrong with it. A failing endpoint stays `healthy` while too many others are ejected. */
  reasonOf(id: string): string | undefined {
    const health = this.#tracked.get(id)
    return health?.isUnhealthy ? `fails its health checks: ${health.checkFailure}` : health?.reason
  }

  /** `undefined`: not listed, or drained. */
  stateOf(id: string): EndpointState | undefined {
    this.readmit()
    const health = this.#tracked.get(id)
    if (health === undefined) return undefined
    if (health.isUnhealthy) return 'unhealthy'
    if (this.#ejected.has(health)) return 'ejected'
    // A sticky session stays on an endpoint whose first check is under way.
    return this.ramp.warming.has(id) || this.#starting.has(id) ? 'warming' : 'healthy'
  }

  /** Ends the checks. An empty list does so too, until the next list. */
  close(): void {
    this.#isClosed = true
    this.#onAllChecked()
    for (const health of this.#tracked.values()) health.checking?.abort()
  }

  #checkPanic(): void {
    const { service, observer } = this.#options
    const usable = this.#tracked.size - this.#excluded.size
    const listed = this.#tracked.size - this.#starting.size
    const hasTooFew = usable < listed * this.#panicShare
    if (this.#unchecked.size > 0 || this.#isPanicking === hasTooFew) return
    this.#isPanicking = hasTooFew
    const fields = { service, usable, listed }
    if (this.#isPanicking) observer.event('panicBegan', fields)
    else observer.event('panicEnded', fields)
  }

  #onHealthChange(health: EndpointHealth, isSilent = false): void {
    const { observer, service } = this.#options
    const { id, instance, weight } = health.endpoint
    const isExcluded = health.isUnhealthy || this.#ejected.has(health)
    if (isExcluded === this.#excluded.has(id)) return
    this.#usableWeight += isExcluded ? -weight : weight
    if (isExcluded) {
      this.#excluded.add(id)
      this.ramp.end(id)
    } else {
      this.#excluded.delete(id)
      this.ramp.begin(health.endpoint)
      if (!isSilent) observer.event('endpointReturned', { service, instance })
    }
    this.#checkPanic()
  }

  #mayEject(): boolean {
    const excluded = this.#excluded.size - this.#starting.size
    const listed = this.#tracked.size - this.#starting.size
    return excluded + 1 <= listed * ejectedShareMax
  }

  #beginEjection(health: EndpointHealth): void {
    const { random } = this.#options.runtime
    eject(health, this.#clock.monotonicMs(), random.fraction('outlier-ejection'))
    this.#ejected.add(health)
    this.#nextReturnMs = Math.min(this.#nextReturnMs, health.untilMs)
  }

  /** A slow endpoint is better than a failing one, and gives up its place among the ejected. */
  #makeRoom(): void {
    if (this.#mayEject()) return
    const slow = [...this.#ejected].find((other) => other.failures === 0)
    if (slow === undefined) return
    this.#ejected.delete(slow)
    this.#onHealthChange(slow)
  }

  #recordFailure(health: EndpointHealth, cause: string | undefined): void {
    const { service, observer } = this.#options
    const failures = ++health.failures
    if (failures < failuresMax) return
    health.reason = `failed ${failures} calls in a row${cause ? `: ${cause.slice(0, 200)}` : ''}`
    this.#makeRoom()
    if (!this.#mayEject()) return
    this.#beginEjection(health)
    const { instance } = health.endpoint
    const fields = { service, instance, failures, forMs: health.forMs }
    observer.event('endpointEjected', cause === undefined ? fields : { ...fields, error: cause })
    this.#onHealthChange(health)
  }

  /** Takes a verdict of the active checks. @param error `undefined` if the endpoint is healthy. */
  #onChecked(health: EndpointHealth, error: string | undefined): void {
    const { observer, service } = this.#options
    const { id, instance } = health.endpoint
    const wasUnhealthy = health.isUnhealthy
    const isFirst = this.#unchecked.delete(id)
    if (error === undefined || isFirst) this.#starting.delete(id)
    else if (!this.#excluded.has(id)) this.#makeRoom()
    health.isUnhealthy = error !== undefined
    health.checkFailure = error
    if (health.isUnhealthy) observer.event('healthCheckFailed', { service, instance, error })
    this.#onHealthChange(health, !wasUnhealthy)
    if (!isFirst) return
    this.ramp.end(id)
    this.#checkPanic()
    if (this.#unchecked.size === 0) this.#onAllChecked()
  }

  #awaitFirstChecks(): void {
    const { runtime } = this.#options
    const checked = new Promise<void>((resolve) => {
      this.#onAllChecked = resolve
    })
    this.#checking = settledWithin(runtime.timers, firstChecksMs, checked).then(() => {
      this.#checking = undefined
    })
  }

  #track(endpoint: Endpoint): EndpointHealth {
    const { checks, runtime } = this.#options
    const health: EndpointHealth = {
      ...neverEjected(),
      ...unknownLatency(),
      endpoint,
      isUnhealthy: false,
    }
    // Endpoints of the first list are new only to this process, so they get no slow start.
    if (this.#tracked.size > 0) this.ramp.begin(endpoint)
    if (checks === undefined || this.#isClosed) return health
    health.checking = new AbortController()
    const { signal } = health.checking
    if (!this.#hasHadEndpoints && !this.#options.isCanary) this.#unchecked.add(endpoint.id)
    this.#starting.add(endpoint.id)
    this.#excluded.add(endpoint.id)
    this.ramp.end(endpoint.id)
    runtime.tasks.spawn(`health checks of ${endpoint.instance}`, () =>
      checkEndpoint(runtime, checks, endpoint, signal, (error) => this.#onChecked(health, error)),
    )
    return health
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
