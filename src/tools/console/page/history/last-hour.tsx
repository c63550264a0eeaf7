/**
 * The small chart of each name in a list of names: completed and failed per minute over the last hour.
 */
import type { JSX } from 'preact'
import type { WorkHistory } from '../../work/history.ts'
import type { WorkKind } from '../../work/types.ts'
import { formatCount } from '../parts/quantity.tsx'
import { useWork } from '../work/requests.ts'
import { hasHistory, sum } from './history-charts.tsx'

const height = 22
const barWidth = 2
const minutes = 60

/** One request for all names. `byName` is absent until it has been answered. */
export function useLastHour(kind: WorkKind): {
  readonly byName: ReadonlyMap<string, WorkHistory> | undefined
  readonly error: string | undefined
} {
  const route = hasHistory(kind) ? 'history' : undefined
  const { output, error } = useWork<WorkHistory[]>(route, { kind, period: 'hour' }, 15_000)
  return { byName: output && new Map(output.map((history) => [history.name, history])), error }
}

/** Stacked bars, on a scale of the name's own. */
export function LastHour(props: { readonly history: WorkHistory | undefined }): JSX.Element {
  const { completed = [], failed = [] } = props.history?.series ?? {}
  const ended = completed.map((count, at) => count + (failed[at] ?? 0))
  const max = Math.max(1, ...ended)
  // A single failure among thousands stays visible.
  const bars = (counts: readonly number[]): string =>
    counts
      .map((count, at) => {
        const length = Math.max(2, (count / max) * (height - 1)).toFixed(1)
        return count === 0 ? '' : `M${(at + 0.5) * barWidth} ${height - 1}v-${length}`
      })
      .join('')
  const label = `${formatCount(sum(completed))} completed and ${formatCount(sum(failed))} failed in the last hour`
  return (
    <svg class="last-hour" viewBox={`0 0 ${minutes * barWidth} ${height}`} role="img">
      <title>{label}</title>
      <path class="base" d={`M0 ${height - 0.5}H${minutes * barWidth}`} />
      <path class="ended" d={bars(ended)} />
      <path class="failed" d={bars(failed)} />
    </svg>
  )
}
