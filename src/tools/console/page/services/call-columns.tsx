/**
 * The columns and charts that all lists of calls have in common.
 */
import type { JSX } from 'preact'
import type { CallSummary } from '../../publishing/sections.ts'
import { useHistories } from '../data/histories.ts'
import { hrefOf } from '../frame/route.ts'
import { Chart } from '../parts/chart.tsx'
import { type Column, ColumnTable } from '../parts/column-table.tsx'
import { formatAxisTime, percentParts, Quantity, rateParts, timeParts } from '../parts/quantity.tsx'
import { type Edge, isSlow } from './service-list.ts'

export function latencyCell({ calls }: CallSummary, ms: number): JSX.Element {
  return <Quantity of={calls === 0 ? ['–', ''] : timeParts(ms)} />
}

export function callColumns(errorsTitle = 'errors'): Column<CallSummary>[] {
  return [
    ['p99', (row) => latencyCell(row, row.p99Ms), 'num'],
    ['p50', (row) => latencyCell(row, row.p50Ms), 'num w'],
    ['calls', (row) => <Quantity of={rateParts(row.perSecond)} />, 'num w'],
    [
      errorsTitle,
      (row) => <Quantity of={percentParts((100 * row.errors) / (row.calls || 1))} />,
      'num w',
    ],
  ]
}

export const serviceLink = (name: string): JSX.Element => (
  <a href={hrefOf('services', name)}>{name}</a>
)

export function EdgeTable({ edges }: { readonly edges: readonly Edge[] }): JSX.Element {
  return (
    <ColumnTable<Edge>
      label="Calls between services, as the callers measure them"
      rows={edges.toSorted((a, b) => Number(isSlow(b)) - Number(isSlow(a)))}
      keyOf={({ from, service }) => `${from} ${service}`}
      classOf={(edge) => (isSlow(edge) ? 'hot' : '')}
      columns={[
        ['from', ({ from }) => serviceLink(from)],
        ['to', ({ service }) => serviceLink(service)],
        ...callColumns('failed or refused'),
      ]}
    />
  )
}

const perSecond = (value: number): string => rateParts(value).join('')
const charts = [
  { title: 'Latency, p99', field: 'p99Ms', formatValue: formatAxisTime, least: 100 },
  { title: 'Calls', field: 'perSecond', formatValue: perSecond, least: 10 },
  { title: 'Errors', field: 'errorsPerSecond', formatValue: perSecond, least: 1 },
]

/** @param props one service or two. */
export function CallCharts({ names }: { readonly names: readonly string[] }): JSX.Element {
  const linesOf = (field: string) =>
    names.map(
      (name, index) =>
        ({ name, of: `calls/${name}/${field}`, color: index === 0 ? 'accent' : 'quiet' }) as const,
    )
  const histories = useHistories(charts.flatMap(({ field }) => linesOf(field).map(({ of }) => of)))
  return (
    <>
      {charts.map(({ field, ...chart }) => (
        <section key={field} class="panel c4">
          <Chart {...chart} histories={histories} lines={linesOf(field)} />
        </section>
      ))}
    </>
  )
}
