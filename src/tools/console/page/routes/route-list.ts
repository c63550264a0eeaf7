/**
 * The routes of gateways, merged from what their processes publish.
 */
import type { Activity, CallSummary } from '../../publishing/sections.ts'
import { groupBy, memoizeByView, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { mergeCalls } from '../services/service-list.ts'

interface Endpoint {
  readonly instance: string
  readonly state: string
  readonly reason?: string
}

interface GatewayPart {
  readonly inFlight: number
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

export const selectGateways: (view: ConsoleView) => readonly Gateway[] = memoizeByView((view) => {
  const activities = readSections<Activity>(view, 'activity').filter(({ old }) => !old)
  const sections = groupBy(readSections<GatewayPart>(view, 'gateway/'), ({ section }) => section)
  return [...sections].map(([section, all]) => {
    const old = all.every((item) => item.old)
    const parts = all.filter((item) => old || !item.old)
    const figures = activities
      .filter(({ instance }) => parts.some((item) => item.instance === instance))
      .flatMap(({ part }) => part.routed ?? [])
    const routes = groupBy(
      parts.flatMap(({ part }) => part.routes),
      ({ path }) => path,
    )
    return {
      name: section.slice('gateway/'.length),
      processes: parts.map(({ instance, part }) => ({ instance, address: part.address })),
      inFlight: parts.reduce((sum, { part }) => sum + part.inFlight, 0),
      old,
      routes: [...routes].map(([path, reports]) => {
        const endpoints = groupBy(
          reports.flatMap((report) => report.endpoints),
          ({ instance, state }) => `${instance} ${state}`,
        )
        return {
          ...mergeCalls(
            path,
            figures.filter(({ service }) => service === path),
          ),
          path,
          to: reports[0].to ?? undefined,
          requests: reports.reduce((sum, { requests = 0 }) => sum + requests, 0),
          failures: reports.reduce((sum, { failures = 0 }) => sum + failures, 0),
          endpoints:
            (reports[0].kind ?? 'proxy') === 'proxy'
              ? [...endpoints.values()].map(([first]) => first)
              : undefined,
        }
      }),
    }
  })
})
