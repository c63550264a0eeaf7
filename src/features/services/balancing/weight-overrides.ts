/**
 * Applies the weights of dynamic rules to a list of endpoints, before any subset or balancer sees it. A drained endpoint stays
 * listed with the weight 0, so its calls in flight finish.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import {
  type OverridesOf,
  offersOf,
  offerTargets,
  type TargetDefinition,
} from '../../../core/resilience/overrides/targets.ts'
import { subscribers } from '../../../core/runtime/notifier.ts'
import type { Endpoint, EndpointSource } from '../endpoint.ts'

const drainIgnoredReason =
  'the drain is ignored and calls continue, because no other instance is left'

/** @param stopped withdraws the instances from the rules. */
export function withWeightOverrides(
  node: Pick<HoldfastNode, 'observer'>,
  service: string,
  source: EndpointSource,
  stopped: AbortSignal,
): Pick<EndpointSource, 'endpoints' | 'subscribe'> {
  const changes = subscribers()
  let overridesOf: OverridesOf | undefined
  let listed: readonly Endpoint[] | undefined
  let weighted: readonly Endpoint[] | undefined
  let isDrainIgnored = false

  const definitionOf = ({ address, weight }: Endpoint): TargetDefinition => ({
    target: `instance/${service}/${address}`,
    components: [{ type: 'instance', options: { weight } }],
  })

  /** A rule must not turn a service that works into one that fails every call. */
  function reweigh(all: readonly Endpoint[]): readonly Endpoint[] {
    const next = all.map((endpoint) => {
      const weight = overridesOf?.(definitionOf(endpoint))?.options[0]?.weight
      return weight === undefined ? endpoint : { ...endpoint, weight }
    })
    const wasIgnored = isDrainIgnored
    isDrainIgnored = all.some(hasWeight) && !next.some(hasWeight)
    if (isDrainIgnored && !wasIgnored) node.observer.event('drainIgnored', { service })
    return isDrainIgnored || next.every((endpoint, at) => endpoint === all[at]) ? all : next
  }

  function endpoints(): readonly Endpoint[] {
    const all = source.endpoints()
    if (overridesOf === undefined) return all
    if (all !== listed || weighted === undefined) {
      listed = all
      weighted = reweigh(all)
      offersOf(node).follower?.onOffersChanged()
    }
    return weighted
  }

  const withdraw = offerTargets(node, changes, {
    definitions: () => source.endpoints().map(definitionOf),
    apply(next) {
      const wasOverridden = weighted !== listed
      overridesOf = next
      weighted = undefined
      if (endpoints() !== listed || wasOverridden) changes.notify()
    },
    whyIgnored() {
      endpoints()
      return isDrainIgnored ? drainIgnoredReason : undefined
    },
  })
  stopped.addEventListener('abort', withdraw, { once: true })

  return {
    endpoints,
    subscribe(changed) {
      const subscriptions = [source.subscribe(changed), changes.add(changed)]
      return () => {
        for (const unsubscribe of subscriptions) unsubscribe()
      }
    },
  }
}

const hasWeight = ({ weight }: Endpoint): boolean => weight > 0
