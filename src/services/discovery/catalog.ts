/**
 * The catalog is what a consumer believes about a service. To the plain list it adds one doubt: if one instance vanishes it
 * is probably dead; if nearly all do at once, it is more likely that they cannot reach the registry. Then they stay on the
 * list for a while. Who says that it leaves is believed at once.
 *
 * It is pure: times come in as numbers of one monotonic clock.
 */
import type { RegistryEntry } from '../../ports/registry.ts'
import {
  type MembershipAnomaly,
  membershipList,
  type RegistryUpdate,
} from '../../primitives/registration/membership-list.ts'
import type { Endpoint } from '../endpoint.ts'
import { readEndpoint, servicePrefix } from './service-entry.ts'

export interface CatalogOptions {
  readonly service: string
  /** How long vanished instances are held when too few are left. 0: never. */
  readonly holdMs: number
  /** Hold when fewer than this share of those lately listed are left, 0 to 1. 0: only when none is. */
  readonly liveShareMin: number
}

export interface CatalogView {
  readonly endpoints: readonly Endpoint[]
  /** Are some of them held although the registry no longer lists them? */
  readonly isProtected: boolean
  /** When to look again, though no news came. */
  readonly recheckAtMs: number | undefined
}

export interface Catalog {
  apply(news: RegistryUpdate, nowMs: number): readonly MembershipAnomaly[]
  view(nowMs: number): CatalogView
  /** What is known, to begin with after a restart. */
  entries(): readonly RegistryEntry[]
}

export function catalog({ service, holdMs, liveShareMin }: CatalogOptions): Catalog {
  const known = membershipList({ prefix: servicePrefix(service), read: readEndpoint })
  let isProtected = false

  return {
    apply: known.apply,

    view(nowMs) {
      const live = known.present()
      const held = known.vanished().filter(({ sinceMs }) => sinceMs + holdMs > nowMs)
      const recheckAtMs = held.reduce<number | undefined>(
        (earliest, { sinceMs }) => Math.min(earliest ?? Number.POSITIVE_INFINITY, sinceMs + holdMs),
        undefined,
      )
      // Once begun, protection lasts while anybody is held: the first to register again must not get
      // the load of all.
      const tooFew = live.length === 0 || live.length < liveShareMin * (live.length + held.length)
      isProtected = held.length > 0 && (isProtected || tooFew)
      const endpoints = isProtected ? [...live, ...held.map(({ value }) => value)] : live
      return { endpoints, isProtected, recheckAtMs }
    },

    entries: known.entries,
  }
}
