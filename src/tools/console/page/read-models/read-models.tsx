/**
 * The page of read models: the lag and the rebuilds of search indexes and projections, and what holds them up.
 */

import type { ComponentChildren, JSX } from 'preact'
import type { SearchIndexStatus } from '../../../../features/search/lifecycle/status.ts'
import type { ConsoleView } from '../data/view.ts'
import { useAddressText } from '../frame/address-state.ts'
import { type Column, ColumnTable } from '../parts/column-table.tsx'
import { type IconName, State, type Tone } from '../parts/icon.tsx'
import { EmptyState, Head, Panel } from '../parts/panel.tsx'
import { AsOf, formatCount, Quantity, timeParts } from '../parts/quantity.tsx'
import { matches, Search } from '../parts/rows.tsx'
import { FailingKeys, RowFailures } from './failures.tsx'
import { Aggregates, listAggregates } from './key-history.tsx'
import {
  type ProjectionStatus,
  type ReadModel,
  type ReadModelState,
  selectIndexes,
  selectProjections,
} from './read-model-list.ts'

const styles: Readonly<Record<ReadModelState, readonly [IconName, Tone]>> = {
  unknown: ['warn', 'warn'],
  blocked: ['bad', 'bad'],
  'keys parked': ['pause', 'warn'],
  'rows failed': ['warn', 'warn'],
  behind: ['wait', 'warn'],
  rebuilding: ['run', 'acc'],
  filling: ['run', 'acc'],
  following: ['ok', ''],
  serving: ['ok', ''],
}

const count = (value: number | undefined) => (value === undefined ? undefined : formatCount(value))
const lag = (ms: number | undefined) =>
  ms === undefined ? undefined : <Quantity of={timeParts(ms)} />

/** The bar is indeterminate without `total`. */
function Progress(props: {
  readonly done: number
  readonly total: number | undefined
  readonly children: ComponentChildren
}): JSX.Element {
  const { done, total, children } = props
  return (
    <>
      <progress aria-label="Progress" {...(total ? { max: total, value: done } : {})} />
      <div>{children}</div>
    </>
  )
}

function Fill({ of }: { readonly of: SearchIndexStatus }): JSX.Element {
  const { fill, generation } = of
  if (fill === undefined) return <>none</>
  const { done, estimatedTotal } = fill
  return (
    <Progress done={done} total={estimatedTotal}>
      generation {generation}: {formatCount(done)}
      {estimatedTotal === undefined ? ' read' : ` of about ${formatCount(estimatedTotal)}`}
    </Progress>
  )
}

const indexColumns: readonly Column<SearchIndexStatus>[] = [
  ['generation', ({ serving }) => serving, 'num w'],
  ['lag', ({ source }) => lag(source?.lagMs), 'num'],
  [
    'further changes',
    ({ source }) =>
      source && `${formatCount(source.waitingChanges)}${source.waitingChanges < 10_000 ? '' : '+'}`,
    'num w',
  ],
  ['failed loads', ({ source }) => count(source?.failedRows), 'num w'],
  ['rebuild', (status) => <Fill of={status} />, 'user-text'],
]

const projectionColumns: readonly Column<ProjectionStatus>[] = [
  ['version', ({ version }) => version, 'num w'],
  ['lag', ({ lagMs }) => lag(lagMs), 'num'],
  [
    'commands behind',
    ({ sources }) =>
      count(sources?.reduce((sum, { head, position }) => sum + Math.max(0, head - position), 0)),
    'num w',
  ],
  ['parked keys', ({ parkedCount }) => count(parkedCount), 'num w'],
  [
    'rebuild',
    ({ rebuild, rebuiltUpTo }) => {
      if (rebuild === undefined)
        return rebuiltUpTo === undefined ? 'none' : `at position ${formatCount(rebuiltUpTo)}`
      return (
        <Progress done={rebuild.done} total={rebuild.total}>
          version {rebuild.version}: {formatCount(rebuild.done)} of {formatCount(rebuild.total)}
        </Progress>
      )
    },
    'user-text',
  ],
]

function Models<Status>(props: {
  readonly id: string
  readonly title: string
  readonly search: string
  readonly models: readonly ReadModel<Status>[]
  readonly columns: readonly Column<Status>[]
}): JSX.Element | null {
  const { id, title, search, models, columns } = props
  if (models.length === 0) return null
  const rows = models.filter(({ name }) => matches(search, name))
  const stateCell = ({ state, report }: ReadModel<Status>) => (
    <>
      <State icon={styles[state][0]} tone={styles[state][1]}>
        {state}
      </State>{' '}
      {report && <AsOf {...report} />}
    </>
  )
  const figures = columns.map(
    ([heading, cell, classes = '']): Column<ReadModel<Status>> => [
      heading,
      ({ report }) => (report && cell(report.part)) ?? '–',
      classes,
    ],
  )
  return (
    <Panel id={id} title={title}>
      <ColumnTable
        label={title}
        rows={rows}
        keyOf={({ name }) => name}
        classOf={({ report }) => (report?.old ? 'old' : '')}
        columns={[['name', ({ name }) => name], ['state', stateCell], ...figures]}
      />
      {rows
        .filter(({ unknownBecause }) => unknownBecause !== undefined)
        .map(({ name, unknownBecause }) => (
          <p key={name} class="note prose">
            {name}: {unknownBecause}
          </p>
        ))}
    </Panel>
  )
}

export function ReadModels({ view }: { readonly view: ConsoleView }): JSX.Element {
  const [search, setSearch] = useAddressText('q')
  const indexes = selectIndexes(view)
  const projections = selectProjections(view)
  const aggregates = listAggregates(view)
  return (
    <>
      <Head
        title="Read models"
        say="The lag is the age of the oldest change that an index or a projection has not applied."
      >
        <Search label="Name or key" text={search} change={setSearch} />
      </Head>
      {indexes.length + projections.length + aggregates.length === 0 && (
        <EmptyState title="No process reports a search index, projection or aggregate">
          They appear here when a process that defines them calls <code>inspectable(node)</code>.
        </EmptyState>
      )}
      <Models
        id="indexes"
        title="Search indexes"
        search={search}
        models={indexes}
        columns={indexColumns}
      />
      <RowFailures view={view} search={search} />
      <Models
        id="projections"
        title="Projections"
        search={search}
        models={projections}
        columns={projectionColumns}
      />
      <FailingKeys projections={projections} search={search} />
      <Aggregates names={aggregates.filter((name) => matches(search, name))} />
    </>
  )
}
