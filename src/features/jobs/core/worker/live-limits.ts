/**
 * The `permits` and `rate` that are in effect for a name: those of the code, with the overrides of dynamic rules.
 */

import { overriddenRate } from '../../../../core/resilience/limiter/rate.ts'
import {
  type Component,
  componentOf,
  type Numbers,
  offerTargets,
} from '../../../../core/resilience/overrides/targets.ts'
import { processWide } from '../../../../core/runtime/modules/process-wide.ts'
import { type Subscribers, subscribers } from '../../../../core/runtime/notifier.ts'
import type { JobClient, SharedLimits } from '../internal-types.ts'

const byClient = processWide('jobs.live-limits', () => new WeakMap<JobClient, LiveLimits>())

/** The first worker of a definition offers its target. A process that only adds jobs applies no limit, and so offers none. */
export function getLiveLimits(client: JobClient): LiveLimits {
  const limits = byClient.get(client) ?? new LiveLimits(client)
  byClient.set(client, limits)
  return limits
}

export class LiveLimits {
  current: SharedLimits
  readonly changes: Subscribers = subscribers()

  constructor({ options, internals }: JobClient) {
    const { node, kind, name, permits, rate, groups } = options
    const code = { permits, rate, groups }
    const ofName = componentsOf(code)
    const ofGroups = componentsOf(groups ?? {}).map((component) => ({
      ...component,
      scope: 'groups',
    }))
    const target = `${kind}/${name}`
    const definition = { target, components: [...ofName, ...ofGroups] }
    this.current = code
    const withdraw = offerTargets(node, target, {
      definitions: () => [definition],
      apply: (overridesOf) => {
        const numbers = overridesOf(definition)?.options
        if (numbers === undefined && this.current === code) return
        this.current =
          numbers === undefined
            ? code
            : {
                ...overridden(code, numbers),
                groups: overridden(groups ?? {}, numbers.slice(ofName.length)),
              }
        this.changes.notify()
      },
    })
    internals.closed.addEventListener('abort', withdraw, { once: true })
  }
}

/** A rule can add `permits`. It cannot add a rate, because it could not choose the algorithm. */
function componentsOf({ permits, rate }: SharedLimits): Component[] {
  const concurrency = componentOf('permits', { permits })
  return rate === undefined ? [concurrency] : [concurrency, componentOf(rate.rate, rate.rule)]
}

/** @param numbers in the order of `componentsOf`. */
function overridden({ permits, rate }: SharedLimits, numbers: readonly Numbers[]): SharedLimits {
  return { permits: numbers[0]?.permits ?? permits, rate: rate && overriddenRate(rate, numbers[1]) }
}
