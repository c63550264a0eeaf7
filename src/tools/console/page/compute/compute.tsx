/**
 * The page of compute: one panel for each feature that spreads work over processes.
 */
import type { JSX } from 'preact'
import type { PublishedAggregation } from '../../../../features/windows/published-aggregation.ts'
import { type Published, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { type Column, ColumnTable } from '../parts/column-table.tsx'
import { Head, Panel } from '../parts/panel.tsx'
import { AsOf } from '../parts/quantity.tsx'
import { Jobs } from './jobs.tsx'
import { Workloads } from './workloads.tsx'

export function Compute({ view }: { readonly view: ConsoleView }): JSX.Element {
  return (
    <>
      <Head title="Compute" />
      <Jobs view={view} />
      <Workloads view={view} />
      <Aggregations view={view} />
    </>
  )
}

type Row = Published<PublishedAggregation>

const keyOf = ({ part }: Row): string => part.aggregation

const columns: readonly Column<Row>[] = [
  ['aggregation', keyOf],
  ['of', ({ part }) => `${part.summary} of ${part.from}, ${part.window}`, 'w'],
  [
    'watermark',
    ({ part, old, atMs }) => (
      <>
        {part.watermark?.replace(/T(.*)\..*/, ' $1 UTC') ?? 'no event yet'}{' '}
        <AsOf old={old} atMs={atMs} />
      </>
    ),
  ],
  ['open windows', ({ part }) => part.open, 'num w'],
  ['counted', ({ part }) => part.counted, 'num w'],
  ['late', ({ part }) => part.late, 'num'],
  ['rejected', ({ part }) => part.rejected, 'num'],
  ['process', ({ instance }) => instance, 'w'],
]

/** The panel of windowed aggregations, with their watermarks and their late and rejected events. */
function Aggregations({ view }: { readonly view: ConsoleView }): JSX.Element | null {
  // After a takeover, the newer report replaces that of the dead process.
  const reports = [...readSections<PublishedAggregation>(view, 'aggregations/')].sort(
    (a, b) => a.atMs - b.atMs,
  )
  const rows = [...new Map(reports.map((row) => [keyOf(row), row])).values()]
  if (rows.length === 0) return null
  rows.sort((a, b) => keyOf(a).localeCompare(keyOf(b)))
  return (
    <Panel id="aggregations" title="Windows">
      <ColumnTable label="Aggregations" rows={rows} columns={columns} keyOf={keyOf} />
    </Panel>
  )
}
