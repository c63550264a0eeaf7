/**
 * Adds endpoint health to any balancer, for clients and the gateway. Failed calls eject an endpoint, failed checks make it
 * unhealthy, and a new or recovered one gets a slow start.
 *
 * Each process decides from its own observations, so processes can disagree.
 */
import type { Observer } from '../../observability/observer.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import type { CallResult, Choice, Picker } from '../balancing/picker.ts'
import type { Endpoint } from '../endpoint.ts'
import { type ActiveChecks, checkEndpoint } from './active-checks.ts'
import {
  type Ejection,
  eject,
  failuresMax,
  neverEjected,
  recordSuccess,
} from './outlier-ejection.ts'
import { slowStart } from './slow-start.ts'

export interface HealthyPickerOptions {
  readonly runtime: Pick<Runtime, 'clock' | 'random' | 'timers' | 'tasks'>
  readonly observer: Pick<Observer, 'event'>
  /** For events. */
  readonly service: string
  /** Default: none, so only the results of calls count. */
  readonly checks?: ActiveChecks | undefined
  /** Default 0: a new endpoint gets its whole share at once. */
  readonly slowStartMs?: number | undefined
  /**
   * The panic threshold. While less than this share of the endpoints is usable, first attempts go to all of them, since the
   * few would be crushed. Default 0.3: one of three carries on alone, one of four does not. 0: never.
   */
  readonly panicShare?: number | undefined
}

export type EndpointState = 'healthy' | 'warming' | 'ejected' | 'unhealthy'

/** It picks an endpoint even if none is usable. A caller that prefers to fail fast can check `stateOf`. */
export interface HealthyPicker extends Picker {
  /** `undefined`: not listed, or drained. */
  stateOf(id: string): EndpointState | undefined
  /** Counts a call that went to an endpoint without a pick, as in a sticky session. */
  report(id: string, result: CallResult): void
  /** Ends the checks. An empty list does so too, until the next list. */
  close(): void
}

interface EndpointHealth extends Ejection {
  endpoint: Endpoint
  isUnhealthy: boolean
  checking?: AbortController
}

/** An ejection must not take the excluded share above this. If more endpoints fail, the fault is probably elsewhere. */
const ejectedShareMax = 0.5

export function healthyPicker(picker: Picker, options: HealthyPickerOptions): HealthyPicker {
  const { runtime, observer, service, checks, slowStartMs = 0, panicShare = 0.3 } = options
  const { clock, random } = runtime
  const ramp = slowStart(clock, slowStartMs)
  let tracked = new Map<string, EndpointHealth>()
  const ejected = new Set<EndpointHealth>()
  /** The ids of the ejected and the unhealthy. */
  const excluded = new Set<string>()
  let usableWeight = 0
  let nextReturnMs = Number.POSITIVE_INFINITY
  let isPanicking = false
  let isClosed = false

  function checkPanic(): void {
    const usable = tracked.size - excluded.size
    if (isPanicking === usable < tracked.size * panicShare) return
    isPanicking = !isPanicking
    const fields = { service, usable, listed: tracked.size }
    if (isPanicking) observer.event('panicBegan', fields)
    else observer.event('panicEnded', fields)
  }

  function onHealthChange(health: EndpointHealth): void {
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
      observer.event('endpointReturned', { service, instance })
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

  function recordFailure(health: EndpointHealth): void {
    const failures = ++health.failures
    if (failures < failuresMax || excluded.size + 1 > tracked.size * ejectedShareMax) return
    eject(health, clock.monotonicMs(), random.fraction('outlier-ejection'))
    const { instance } = health.endpoint
    observer.event('endpointEjected', { service, instance, failures, forMs: health.forMs })
    ejected.add(health)
    nextReturnMs = Math.min(nextReturnMs, health.untilMs)
    onHealthChange(health)
  }

  function report(id: string, result: CallResult): void {
    const health = tracked.get(id)
    // Ignore calls that were already in flight when the endpoint was excluded.
    if (health === undefined || excluded.has(id)) return
    if (result === 'succeeded') recordSuccess(health, clock)
    else if (result === 'failed') recordFailure(health)
  }

  function track(endpoint: Endpoint): EndpointHealth {
    const health: EndpointHealth = { ...neverEjected(), endpoint, isUnhealthy: false }
    // Endpoints of the first list are new only to this process, so they get no slow start.
    if (tracked.size > 0) ramp.begin(endpoint)
    if (checks === undefined || isClosed) return health
    health.checking = new AbortController()
    const { signal } = health.checking
    const { instance } = endpoint
    runtime.tasks.spawn(`health checks of ${instance}`, () =>
      checkEndpoint(runtime, checks, endpoint, signal, (error) => {
        health.isUnhealthy = error !== undefined
        if (health.isUnhealthy) observer.event('healthCheckFailed', { service, instance, error })
        onHealthChange(health)
      }),
    )
    return health
  }

  function update(endpoints: readonly Endpoint[]): void {
    picker.update(endpoints)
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
      ramp.end(id)
    }
    tracked = next
    checkPanic()
  }

  /** @returns `undefined` if only avoided endpoints are left. */
  function pickOutside(avoided: ReadonlySet<string>, key: string | undefined): Choice | undefined {
    const choice = picker.pick(avoided, key)
    if (choice === undefined || !avoided.has(choice.endpoint.id)) return choice
    choice.finish('cancelled', 0)
    return undefined
  }

  function choose(tried: ReadonlySet<string> | undefined, key?: string): Choice | undefined {
    if (excluded.size === 0 && ramp.warming.size === 0) return picker.pick(tried, key)
    if (tried !== undefined && tried.size > 0) {
      // An endpoint that is out is still better than one that has failed this very call.
      return pickOutside(new Set([...excluded, ...tried]), key) ?? picker.pick(tried, key)
    }
    if (isPanicking) return picker.pick(undefined, key)
    if (ramp.warming.size === 0) return picker.pick(excluded, key)
    const avoided = new Set([...excluded, ...ramp.heldBack(usableWeight)])
    const choice = pickOutside(avoided, key) ?? picker.pick(excluded, key)
    if (choice !== undefined) ramp.onChosen(choice.endpoint.id)
    return choice
  }

  return {
    name: picker.name,
    update,
    report,
    pick(exclude, key) {
      readmit()
      const choice = choose(exclude, key)
      if (choice === undefined) return undefined
      let isFinished = false
      return {
        endpoint: choice.endpoint,
        finish(result, tookMs) {
          if (isFinished) return
          isFinished = true
          choice.finish(result, tookMs)
          report(choice.endpoint.id, result)
        },
      }
    },
    stateOf(id) {
      readmit()
      const health = tracked.get(id)
      if (health === undefined) return undefined
      if (excluded.has(id)) return health.isUnhealthy ? 'unhealthy' : 'ejected'
      return ramp.warming.has(id) ? 'warming' : 'healthy'
    },
    close() {
      isClosed = true
      for (const health of tracked.values()) health.checking?.abort()
    },
  }
}
