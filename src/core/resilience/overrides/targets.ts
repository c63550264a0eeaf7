/**
 * Where policies, limiters, workers and endpoint lists meet `dynamicRules`. A feature offers its targets when it is defined, and is handed
 * their overrides when they change, so no call looks anything up.
 */
import type { HoldfastNode } from '../../ports/node.ts'
import { processWide } from '../../runtime/modules/process-wide.ts'

export type Numbers = Readonly<Record<string, number>>
export type ForcedCircuit = 'open' | 'closed'
export type CircuitState = ForcedCircuit | 'half-open'

/** One set of options: a rule of a policy, the rate of a limiter, an upstream or an instance. It is stored. */
export interface Component {
  /** The function that takes the options, such as `retry`. */
  readonly type: string
  readonly options: Numbers
  /** The option in which these are nested, such as `groups`. It precedes their names. */
  readonly scope?: string
}

/** A target as the code defines it. It is stored. */
export interface TargetDefinition {
  /** Such as `policy/prices`. */
  readonly target: string
  readonly components: readonly Component[]
}

export interface Overrides {
  /** For each component, the options that replace the code's. They have passed the checks of the code. */
  readonly options: readonly Numbers[]
  readonly circuit?: ForcedCircuit | undefined
}

/** @returns `undefined` if the code's values apply. */
export type OverridesOf = (definition: TargetDefinition) => Overrides | undefined

export interface Offer {
  definitions(): readonly TargetDefinition[]
  /** Called after every change of the rules, also of other targets. It must keep the feature's state, and must not throw. */
  apply(overridesOf: OverridesOf): void
  circuit?(): CircuitState | undefined
  /** Why it ignores valid overrides for now. */
  whyIgnored?(): string | undefined
}

export interface Offers {
  readonly byKey: Map<unknown, Offer>
  /** Set by `dynamicRules`. */
  follower?: { readonly overridesOf: OverridesOf; onOffersChanged(): void } | undefined
}

type Owner = Pick<HoldfastNode, 'observer'>

const offersByNode = processWide('rules.offers', () => new WeakMap<object, Offers>())

export function offersOf({ observer }: Owner): Offers {
  const offers = offersByNode.get(observer) ?? { byKey: new Map() }
  offersByNode.set(observer, offers)
  return offers
}

/**
 * Applies the known overrides before it returns.
 * @param key a later offer with the same key replaces this one, as a singleton node replaces a part.
 * @returns a function that withdraws the offer.
 */
export function offerTargets(node: Owner, key: unknown, offer: Offer): () => void {
  const offers = offersOf(node)
  offers.byKey.set(key, offer)
  if (offers.follower !== undefined) offer.apply(offers.follower.overridesOf)
  offers.follower?.onOffersChanged()
  return () => {
    if (offers.byKey.get(key) === offer) offers.byKey.delete(key)
    offers.follower?.onOffersChanged()
  }
}

export function componentOf(type: string, options: object): Component {
  const numbers = Object.entries(options).filter(([, value]) => typeof value === 'number')
  return { type, options: Object.fromEntries(numbers) }
}
