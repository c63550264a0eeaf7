/**
 * A `Catalog` for each service in the registry, with the same protection against mass expiry.
 */
import type { RegistryEntry } from '../../ports/registry.ts'
import type { RegistryUpdate } from '../../primitives/registration/membership-list.ts'
import { type Catalog, catalog } from '../discovery/catalog.ts'
import { servicesPrefix } from '../discovery/service-entry.ts'
import type { Endpoint } from '../endpoint.ts'

export interface ServiceDirectory {
  apply(news: RegistryUpdate, nowMs: number): void
  /** The endpoints that take calls, or none if there is no such service. The name is case-insensitive, as in DNS. */
  endpoints(service: string, nowMs: number): readonly Endpoint[]
  /** The addresses of all services. */
  addresses(nowMs: number): readonly string[]
}

const holdMs = 30_000

export function serviceDirectory(): ServiceDirectory {
  const catalogs = new Map<string, Catalog>()

  function listed(service: string, nowMs: number): readonly Endpoint[] {
    const { endpoints } = catalogs.get(service)?.view(nowMs) ?? { endpoints: [] }
    return endpoints.filter(({ weight }) => weight > 0)
  }

  return {
    apply(news, nowMs) {
      const isSnapshot = news.kind === 'snapshot'
      const put = groupedByService(isSnapshot ? news.entries : news.put, ({ key }) => key)
      const gone = groupedByService(isSnapshot ? [] : news.gone, (key) => key)
      const names = new Set([...put.keys(), ...gone.keys(), ...(isSnapshot ? catalogs.keys() : [])])
      for (const service of names) {
        const entries: readonly RegistryEntry[] = put.get(service) ?? []
        const own = catalogs.get(service) ?? catalog({ service, holdMs, liveShareMin: 0 })
        if (isSnapshot) own.apply({ kind: 'snapshot', entries }, nowMs)
        else own.apply({ kind: 'changes', put: entries, gone: gone.get(service) ?? [] }, nowMs)
        const { endpoints, recheckAtMs } = own.view(nowMs)
        if (endpoints.length === 0 && recheckAtMs === undefined) catalogs.delete(service)
        else catalogs.set(service, own)
      }
    },
    endpoints(service, nowMs) {
      const exact = listed(service, nowMs)
      if (exact.length > 0) return exact
      const other = [...catalogs.keys()].find(
        (name) => name.toLowerCase() === service.toLowerCase(),
      )
      return other === undefined ? [] : listed(other, nowMs)
    },
    addresses: (nowMs) =>
      [...catalogs.keys()].flatMap((service) =>
        listed(service, nowMs).map(({ address }) => address),
      ),
  }
}

function groupedByService<Item>(
  items: readonly Item[],
  keyOf: (item: Item) => string,
): ReadonlyMap<string, Item[]> {
  const groups = new Map<string, Item[]>()
  for (const item of items) {
    const [service = ''] = keyOf(item).slice(servicesPrefix.length).split('/')
    const group = groups.get(service)
    if (group === undefined) groups.set(service, [item])
    else group.push(item)
  }
  return groups
}
