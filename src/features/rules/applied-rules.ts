/**
 * The rules in effect in this process. It hands each feature its overrides, ends them when they expire, and reports each change
 * by an event.
 */
import { errorFields, errorMessage } from '../../core/errors/describe-error.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import {
  type Overrides,
  offersOf,
  type TargetDefinition,
} from '../../core/resilience/overrides/targets.ts'
import type { Timer } from '../../core/runtime/clock.ts'
import { withoutContext } from '../../core/runtime/lifecycle/continuation.ts'
import type { TargetReport } from './reports.ts'
import { acceptValues, toOverrides } from './settings.ts'
import { inEffect, type StoredOverride, type StoredRules, valuesOf } from './stored-rules.ts'
import { formatRuleValues } from './value-text.ts'

export interface AppliedRules {
  adopt(stored: StoredRules): void
  targets(): readonly TargetReport[]
  /** The features keep their last values, for the calls that are still running. */
  close(): void
}

/** The wall clock may be corrected, so a long wait is measured again. */
const expiryCheckMs = 60_000

/** @param onChanged is called when `targets()` may have changed. */
export function applyRules(node: HoldfastNode, onChanged: () => void): AppliedRules {
  const { observer, runtime } = node
  const offers = offersOf(node)
  let byTarget = new Map<string, StoredOverride[]>()
  /** For each overridden target of this process, what its events have said. */
  const announced = new Map<string, { readonly values: string; readonly errors: string[] }>()
  let expiry: Timer | undefined

  function overridesOf(definition: TargetDefinition): Overrides | undefined {
    const { target } = definition
    const overrides = byTarget.get(target)
    if (overrides === undefined) return undefined
    const { accepted, refused } = acceptValues(definition, valuesOf(overrides))
    const before = announced.get(target)
    const values = formatRuleValues(accepted)
    const errors: string[] = []
    announced.set(target, { values, errors })
    for (const [name, error] of refused) {
      errors.push(errorMessage(error))
      if (before?.errors.includes(errorMessage(error))) continue
      observer.event('ruleNotApplied', { target, name, ...errorFields(error) })
    }
    if (values === '') {
      if (before?.values) observer.event('ruleRemoved', { target })
      return undefined
    }
    if (values !== before?.values) observer.event('ruleApplied', { target, values })
    return toOverrides(definition, accepted)
  }

  function adopt(stored: StoredRules): void {
    const nowMs = runtime.clock.wallMs()
    let waitMs = Number.POSITIVE_INFINITY
    byTarget = new Map()
    for (const override of inEffect(stored, nowMs)) {
      byTarget.set(override.target, [...(byTarget.get(override.target) ?? []), override])
      if (override.expiresAtMs !== undefined)
        waitMs = Math.min(waitMs, expiryCheckMs, Math.ceil(override.expiresAtMs - nowMs))
    }
    expiry?.cancel()
    if (waitMs < Number.POSITIVE_INFINITY)
      expiry = runtime.timers.schedule(waitMs, () => adopt(stored), { background: true })
    for (const offer of offers.byKey.values()) offer.apply(overridesOf)
    for (const [target, { values }] of announced) {
      if (byTarget.has(target)) continue
      announced.delete(target)
      if (values !== '') observer.event('ruleRemoved', { target })
    }
    onChanged()
  }

  function targets(): readonly TargetReport[] {
    // A client, an upstream and a gateway may list the same instance.
    const reports = new Map<string, TargetReport>()
    for (const offer of offers.byKey.values()) {
      const reason = offer.whyIgnored?.()
      for (const definition of offer.definitions()) {
        const { target } = definition
        let errors = reports.get(target)?.errors ?? announced.get(target)?.errors
        if (reason !== undefined && errors?.includes(reason) === false) errors = [...errors, reason]
        reports.set(target, { ...definition, circuit: offer.circuit?.(), errors })
      }
    }
    return [...reports.values()]
  }

  const follower = { overridesOf, onOffersChanged: onChanged }
  offers.follower = follower
  return {
    adopt(stored) {
      if (offers.follower === follower) withoutContext(runtime.timers, () => adopt(stored))
    },
    targets,
    close() {
      expiry?.cancel()
      if (offers.follower === follower) offers.follower = undefined
    },
  }
}
