/**
 * A `Catalog` for each service in the registry, with the same protection against mass expiry.
 */
import type { RegistryEntry } from '../../../core/ports/registry.ts'
import type { RegistryUpdate } from '../../../core/primitives/registration/membership-list.ts'
import { type Catalog, createCatalog } from '../discovery/catalog.ts'
import { servicesPrefix } from '../discovery/service-entry.ts'
import type { Endpoint } from '../endpoint.ts'

export interface ServiceDirectory {
  apply(update: RegistryUpdate, nowMs: number): void
  /** The endpoints that take calls, or none if there is no such service. The name is case-insensitive, as in DNS. */
  endpoints(service: string, nowMs: number): readonly Endpoint[]
  /** The addresses of all services. */
  addresses(nowMs: number): readonly string[]
}

const holdMs = 30_000

const serviceOf = (key: string): string => key.slice(servicesPrefix.length).split('/')[0] ?? ''

export function serviceDirectory(): ServiceDirectory {
  const catalogs = new Map<string, Catalog>()

  function activeEndpoints(service: string, nowMs: number): readonly Endpoint[] {
    const { endpoints } = catalogs.get(service)?.view(nowMs) ?? { endpoints: [] }
    return endpoints.filter(({ weight }) => weight > 0)
  }

  return {
    apply(update, nowMs) {
      const isSnapshot = update.kind === 'snapshot'
      const put = Map.groupBy(isSnapshot ? update.entries : update.put, ({ key }) => serviceOf(key))
      const gone = Map.groupBy(isSnapshot ? [] : update.gone, serviceOf)
      const names = new Set([...put.keys(), ...gone.keys(), ...(isSnapshot ? catalogs.keys() : [])])
      for (const service of names) {
        const entries: readonly RegistryEntry[] = put.get(service) ?? []
        const catalog = catalogs.get(service) ?? createCatalog({ service, holdMs, liveShareMin: 0 })
        if (isSnapshot) catalog.apply({ kind: 'snapshot', entries }, nowMs)
        else catalog.apply({ kind: 'changes', put: entries, gone: gone.get(service) ?? [] }, nowMs)
        const { endpoints, recheckAtMs } = catalog.view(nowMs)
        if (endpoints.length === 0 && recheckAtMs === undefined) catalogs.delete(service)
        else catalogs.set(service, catalog)
      }
    },
    endpoints(service, nowMs) {
      const exact = activeEndpoints(service, nowMs)
      if (exact.length > 0) return exact
      const other = [...catalogs.keys()].find(
        (name) => name.toLowerCase() === service.toLowerCase(),
      )
      return other === undefined ? [] : activeEndpoints(other, nowMs)
    },
    addresses: (nowMs) =>
      [...catalogs.keys()].flatMap((service) =>
        activeEndpoints(service, nowMs).map(({ address }) => address),
      ),
  }
}
