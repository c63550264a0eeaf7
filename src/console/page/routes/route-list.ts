/**
 * The routes of gateways, merged from what their processes publish.
 */
import type { Activity, CallSummary } from '../../publishing/sections.ts'
import { grouped, perView, published } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { merged } from '../services/service-list.ts'

interface Endpoint {
  readonly instance: string
  readonly state: string
}

interface GatewayPart {
  readonly inFlight: number
  /** Absent in 0.2, as are all fields of a route but `path` and `endpoints`. */
  readonly address?: string
  readonly routes: readonly {
    readonly path: string
    readonly kind?: 'proxy' | 'procedure' | 'description'
    readonly to?: string | null
    /** Since the process started. */
    readonly requests?: number
    readonly failures?: number
    readonly endpoints: readonly Endpoint[]
  }[]
}

export interface GatewayRoute extends CallSummary {
  readonly path: string
  readonly to: string | undefined
  readonly requests: number
  readonly failures: number
  /** Each instance once for each state that a gateway process sees it in. Only a proxied route has any. */
  readonly endpoints: readonly Endpoint[] | undefined
}

export interface Gateway {
  readonly name: string
  readonly processes: readonly { readonly instance: string; readonly address: string | undefined }[]
  readonly inFlight: number
  readonly routes: readonly GatewayRoute[]
  /** None of its processes answers. */
  readonly old: boolean
}

export const gatewaysOf: (view: ConsoleView) => readonly Gateway[] = perView((view) => {
  const activities = published<Activity>(view, 'activity').filter(({ old }) => !old)
  const sections = grouped(published<GatewayPart>(view, 'gateway/'), ({ section }) => section)
  return [...sections].map(([section, all]) => {
    const old = all.every((each) => each.old)
    const parts = all.filter((each) => old || !each.old)
    const figures = activities
      .filter(({ instance }) => parts.some((each) => each.instance === instance))
      .flatMap(({ part }) => part.routed ?? [])
    const routes = grouped(
      parts.flatMap(({ part }) => part.routes),
      ({ path }) => path,
    )
    return {
      name: section.slice('gateway/'.length),
      processes: parts.map(({ instance, part }) => ({ instance, address: part.address })),
      inFlight: parts.reduce((sum, { part }) => sum + part.inFlight, 0),
      old,
      routes: [...routes].map(([path, seen]) => {
        const endpoints = grouped(
          seen.flatMap((one) => one.endpoints),
          ({ instance, state }) => `${instance} ${state}`,
        )
        return {
          ...merged(
            path,
            figures.filter(({ service }) => service === path),
          ),
          path,
          to: seen[0].to ?? undefined,
          requests: seen.reduce((sum, { requests = 0 }) => sum + requests, 0),
          failures: seen.reduce((sum, { failures = 0 }) => sum + failures, 0),
          endpoints:
            (seen[0].kind ?? 'proxy') === 'proxy'
              ? [...endpoints.values()].map(([first]) => first)
              : undefined,
        }
      }),
    }
  })
})
