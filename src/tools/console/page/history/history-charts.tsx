/**
 * The charts on the page of a job or workflow: throughput, failures and waiting time, from the store's history.
 */
import type { JSX } from 'preact'
import type { Measure, WorkHistory } from '../../work/history.ts'
import type { WorkKind } from '../../work/types.ts'
import { changeQuery, route } from '../frame/route.ts'
import { Chart, type Line } from '../parts/chart.tsx'
import { formatAxisTime, formatCount } from '../parts/quantity.tsx'
import { Pick } from '../parts/rows.tsx'
import { Failure } from '../work/parts.tsx'
import { useWork } from '../work/requests.ts'

const periods = [
  { key: 'hour', text: 'Hour', interval: 'minute', everyMs: 10_000 },
  { key: 'day', text: 'Day', interval: '15 minutes', everyMs: 30_000 },
  { key: 'week', text: 'Week', interval: 'hour', everyMs: 60_000 },
] as const

export const hasHistory = (kind: WorkKind): boolean => kind === 'job' || kind === 'workflow'

export const sum = (values: readonly number[]): number =>
  values.reduce((total, value) => total + value, 0)

export function HistoryCharts(props: {
  readonly kind: WorkKind
  readonly name: string
}): JSX.Element | null {
  const period = periods.find(({ key }) => key === route.value.query.get('period')) ?? periods[0]
  const query = { ...props, period: period.key }
  const { output, error } = useWork<WorkHistory[]>('history', query, period.everyMs)
  // An unknown name, or a driver that keeps no history.
  if (output?.length === 0) return null
  return (
    <section class="panel history" aria-labelledby="history">
      <div class="head">
        <h2 id="history">
          Last {period.key} <small>one point per {period.interval}</small>
        </h2>
        <Pick
          label="Period of the charts"
          choices={periods}
          chosen={period.key}
          choose={(key) => changeQuery({ period: key === 'hour' ? '' : key })}
        />
      </div>
      <Failure error={error} />
      <div class="history-charts" aria-busy={!output && !error}>
        {output?.[0] && <Charts history={output[0]} />}
      </div>
    </section>
  )
}

function Charts({ history }: { readonly history: WorkHistory }): JSX.Element {
  const { fromMs, stepMs, series } = history
  const { started, waitMeanMs, waitMaxMs } = series
  // Without a start, nothing was measured.
  const measured = (values: readonly number[]) =>
    values.map((value, at) => (started[at] ? value : null))
  const histories = {
    stepMs,
    nowMs: fromMs + (started.length - 1) * stepMs,
    series: { ...series, waitMeanMs: measured(waitMeanMs), waitMaxMs: measured(waitMaxMs) },
  }
  const count = (name: string, of: Measure, color: Line['color']): Line => {
    return { name, of, color, overall: sum(series[of]) }
  }
  const wait = (name: string, of: Measure, color: Line['color'], overall: number): Line => {
    return { name, of, color, overall: sum(started) > 0 ? overall : null }
  }
  const meanMs = sum(waitMeanMs.map((value, at) => value * (started[at] ?? 0))) / sum(started)
  const shared = { histories, isLastPartial: true }
  return (
    <>
      <Chart
        {...shared}
        title="Throughput"
        lines={[count('completed', 'completed', 'accent'), count('started', 'started', 'quiet')]}
        formatValue={formatCount}
        least={3}
      />
      <Chart
        {...shared}
        title="Failures"
        lines={[
          count('failed', 'failed', 'bad'),
          count('failed attempts', 'failedAttempts', 'warn'),
          ...(sum(series.cancelled) > 0 ? [count('cancelled', 'cancelled', 'quiet')] : []),
        ]}
        formatValue={formatCount}
        least={3}
      />
      <Chart
        {...shared}
        title="Waiting time"
        lines={[
          wait('mean', 'waitMeanMs', 'accent', meanMs),
          wait('longest', 'waitMaxMs', 'quiet', Math.max(...waitMaxMs)),
        ]}
        formatValue={formatAxisTime}
        least={100}
      />
    </>
  )
}
