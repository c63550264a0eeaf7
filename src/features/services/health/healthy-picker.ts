/**
 * Adds endpoint health and the option `prefer` to any balancer.
 */
import type { Choice, EndpointFilter, Picker } from '../balancing/picker.ts'
import { HealthTable, type HealthTableOptions } from './health-table.ts'
import { failuresMax } from './outlier-ejection.ts'

export interface HealthyPickerOptions extends HealthTableOptions {
  /** Also ejects an endpoint that is much slower than the others. Default `false`. */
  readonly ejectSlow?: boolean | undefined
  /** After an ejection, an endpoint gets no second call until its first is answered or has taken this long. Default 0. */
  readonly trialMs?: number | undefined
}

/** It picks an endpoint even if none is usable. A caller that prefers to fail fast can check `stateOf`. */
export type HealthyPicker = Picker &
  Pick<HealthTable, 'stateOf' | 'reasonOf' | 'checking' | 'hasStarted' | 'report' | 'close'>

export function healthyPicker(picker: Picker, options: HealthyPickerOptions): HealthyPicker {
  const { runtime, ejectSlow = false, trialMs = 0 } = options
  const table = new HealthTable(options)
  const { excluded, ramp } = table
  /** The trial calls in flight: until when each keeps other calls from its endpoint. */
  const trials = new Map<string, number>()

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
    if (table.isPanicking()) return picker.pick(undefined, key)
    if (ramp.warming.size === 0) return picker.pick(excluded, key)
    const avoided = new Set([...excluded, ...ramp.heldBack(table.usableWeight())])
    const choice = pickOutside(avoided, key) ?? picker.pick(excluded, key)
    if (choice !== undefined) ramp.onChosen(choice.endpoint.id)
    return choice
  }

  /** @returns the endpoints to avoid, or `undefined` if no healthy one would be left. */
  function narrow(
    tried: ReadonlySet<string> | undefined,
    prefers?: EndpointFilter,
  ): Set<string> | undefined {
    const avoided = new Set([...excluded, ...(tried ?? [])])
    for (const [id, untilMs] of trials) {
      if (runtime.clock.monotonicMs() < untilMs) avoided.add(id)
      else trials.delete(id)
    }
    let hasHealthy = false
    for (const [id, { endpoint, failures }] of table.tracked()) {
      if (avoided.has(id) || prefers?.(endpoint) === false) avoided.add(id)
      // A zone that is down may be too large to be ejected whole.
      else hasHealthy ||= failures < failuresMax
    }
    return hasHealthy ? avoided : undefined
  }

  function chooseOutside(avoided: ReadonlySet<string>, key?: string): Choice | undefined {
    if (ramp.warming.size === 0) return picker.pick(avoided, key)
    const heldBack = new Set([...avoided, ...ramp.heldBack(table.usableWeight())])
    const choice = pickOutside(heldBack, key) ?? picker.pick(avoided, key)
    if (choice !== undefined) ramp.onChosen(choice.endpoint.id)
    return choice
  }

  /** @returns what ends the trial, if this call is one. */
  function beginTrial(id: string): (() => void) | undefined {
    if (trialMs === 0 || trials.has(id) || table.reasonOf(id) === undefined) return undefined
    const untilMs = runtime.clock.monotonicMs() + trialMs
    trials.set(id, untilMs)
    return () => {
      if (trials.get(id) === untilMs) trials.delete(id)
    }
  }

  return {
    name: picker.name,
    stateOf: (id) => table.stateOf(id),
    reasonOf: (id) => table.reasonOf(id),
    checking: () => table.checking(),
    hasStarted: () => table.hasStarted(),
    report: (id, result, cause) => table.report(id, result, cause),
    close: () => table.close(),
    update(endpoints) {
      picker.update(endpoints)
      table.update(endpoints)
    },
    pick(exclude, key, _lacking, prefers) {
      table.readmit()
      let avoided = prefers && narrow(exclude, prefers)
      if (trials.size > 0 && !table.isPanicking()) avoided ??= narrow(exclude)
      const choice = avoided ? chooseOutside(avoided, key) : choose(exclude, key)
      if (choice === undefined) return undefined
      const { id } = choice.endpoint
      const endTrial = beginTrial(id)
      let isFinished = false
      return {
        endpoint: choice.endpoint,
        responded: endTrial,
        finish(result, tookMs, isError, cause) {
          if (isFinished) return
          isFinished = true
          endTrial?.()
          choice.finish(result, tookMs, isError, cause)
          const isRefusal = result === 'succeeded' && cause !== undefined
          if (ejectSlow && !isRefusal) table.reportLatency(id, result, tookMs, avoided)
          table.report(id, result, cause)
        },
      }
    },
  }
}
