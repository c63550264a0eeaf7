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
import { type Ejection, eject, failuresMax, neverEjected, succeeded } from './outlier-ejection.ts'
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

interface Known extends Ejection {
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
  let known = new Map<string, Known>()
  const ejected = new Set<Known>()
  /** The ids of the ejected and the unhealthy. */
  const out = new Set<string>()
  let usableWeight = 0
  let nextReturnMs = Number.POSITIVE_INFINITY
  let isPanicking = false
  let isClosed = false

  function checkPanic(): void {
    const usable = known.size - out.size
    if (isPanicking === usable < known.size * panicShare) return
    isPanicking = !isPanicking
    const fields = { service, usable, listed: known.size }
    if (isPanicking) observer.event('panicBegan', fields)
    else observer.event('panicEnded', fields)
  }

  function changed(own: Known): void {
    const { id, instance, weight } = own.endpoint
    const isOut = own.isUnhealthy || ejected.has(own)
    if (isOut === out.has(id)) return
    usableWeight += isOut ? -weight : weight
    if (isOut) {
      out.add(id)
      ramp.end(id)
    } else {
      out.delete(id)
      ramp.begin(own.endpoint)
      observer.event('endpointReturned', { service, instance })
    }
    checkPanic()
  }

  function readmit(): void {
    if (ejected.size === 0) return
    const nowMs = clock.monotonicMs()
    if (nowMs < nextReturnMs) return
    nextReturnMs = Number.POSITIVE_INFINITY
    for (const own of ejected) {
      if (own.untilMs > nowMs) nextReturnMs = Math.min(nextReturnMs, own.untilMs)
      else ejected.delete(own)
      changed(own)
    }
  }

  function failed(own: Known): void {
    const failures = ++own.failures
    if (failures < failuresMax || out.size + 1 > known.size * ejectedShareMax) return
    eject(own, clock.monotonicMs(), random.fraction('outlier-ejection'))
    const { instance } = own.endpoint
    observer.event('endpointEjected', { service, instance, failures, forMs: own.forMs })
    ejected.add(own)
    nextReturnMs = Math.min(nextReturnMs, own.untilMs)
    changed(own)
  }

  function report(id: string, result: CallResult): void {
    const own = known.get(id)
    // Ignore calls that were already in flight when the endpoint was excluded.
    if (own === undefined || out.has(id)) return
    if (result === 'succeeded') succeeded(own, clock)
    else if (result === 'failed') failed(own)
  }

  function added(endpoint: Endpoint): Known {
    const own: Known = { ...neverEjected(), endpoint, isUnhealthy: false }
    // Endpoints of the first list are new only to this process, so they get no slow start.
    if (known.size > 0) ramp.begin(endpoint)
    if (checks === undefined || isClosed) return own
    own.checking = new AbortController()
    const { signal } = own.checking
    const { instance } = endpoint
    runtime.tasks.spawn(`health checks of ${instance}`, () =>
      checkEndpoint(runtime, checks, endpoint, signal, (error) => {
        own.isUnhealthy = error !== undefined
        if (own.isUnhealthy) observer.event('healthCheckFailed', { service, instance, error })
        changed(own)
      }),
    )
    return own
  }

  function update(endpoints: readonly Endpoint[]): void {
    picker.update(endpoints)
    const next = new Map<string, Known>()
    usableWeight = 0
    for (const endpoint of endpoints) {
      if (endpoint.weight === 0 || next.has(endpoint.id)) continue
      const own = known.get(endpoint.id) ?? added(endpoint)
      own.endpoint = endpoint
      next.set(endpoint.id, own)
      if (!out.has(endpoint.id)) usableWeight += endpoint.weight
    }
    for (const [id, own] of known) {
      if (next.has(id)) continue
      own.checking?.abort()
      ejected.delete(own)
      out.delete(id)
      ramp.end(id)
    }
    known = next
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
    if (out.size === 0 && ramp.warming.size === 0) return picker.pick(tried, key)
    if (tried !== undefined && tried.size > 0) {
      // An endpoint that is out is still better than one that has failed this very call.
      return pickOutside(new Set([...out, ...tried]), key) ?? picker.pick(tried, key)
    }
    if (isPanicking) return picker.pick(undefined, key)
    if (ramp.warming.size === 0) return picker.pick(out, key)
    const avoided = new Set([...out, ...ramp.heldBack(usableWeight)])
    const choice = pickOutside(avoided, key) ?? picker.pick(out, key)
    if (choice !== undefined) ramp.chosen(choice.endpoint.id)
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
      const own = known.get(id)
      if (own === undefined) return undefined
      if (out.has(id)) return own.isUnhealthy ? 'unhealthy' : 'ejected'
      return ramp.warming.has(id) ? 'warming' : 'healthy'
    },
    close() {
      isClosed = true
      for (const own of known.values()) own.checking?.abort()
    },
  }
}
