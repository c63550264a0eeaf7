/**
 * A consumer's view of the instances of a service, with protection against mass expiry. One expired instance is probably dead.
 * If nearly all expire at once, they more likely cannot reach the registry, so they stay listed for a while. An instance that
 * deregisters is removed at once.
 *
 * It is pure, and takes monotonic times as arguments.
 */
import type { RegistryEntry } from '../../../core/ports/registry.ts'
import {
  type MembershipAnomaly,
  membershipList,
  type RegistryUpdate,
} from '../../../core/primitives/registration/membership-list.ts'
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
  /** Whether some endpoints are kept although the registry no longer lists them. */
  readonly isProtected: boolean
  /** When the view can change without an update. */
  readonly recheckAtMs: number | undefined
}

export interface Catalog {
  apply(update: RegistryUpdate, nowMs: number): readonly MembershipAnomaly[]
  view(nowMs: number): CatalogView
  /** The entries to save for a restart. */
  entries(): readonly RegistryEntry[]
}

export function createCatalog({ service, holdMs, liveShareMin }: CatalogOptions): Catalog {
  const members = membershipList({ prefix: servicePrefix(service), read: readEndpoint })
  let isProtected = false

  return {
    apply: members.apply,

    view(nowMs) {
      const live = members.present()
      const held = members.vanished().filter(({ sinceMs }) => sinceMs + holdMs > nowMs)
      const recheckAtMs = held.reduce<number | undefined>(
        (earliest, { sinceMs }) => Math.min(earliest ?? Number.POSITIVE_INFINITY, sinceMs + holdMs),
        undefined,
      )
      // Protection lasts while any instance is held, so that the first to register again does not get all the load.
      const tooFew = live.length === 0 || live.length < liveShareMin * (live.length + held.length)
      isProtected = held.length > 0 && (isProtected || tooFew)
      const endpoints = isProtected ? [...live, ...held.map(({ value }) => value)] : live
      return { endpoints, isProtected, recheckAtMs }
    },

    entries: members.entries,
  }
}
