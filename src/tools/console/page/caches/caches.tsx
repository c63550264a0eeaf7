/**
 * The list of caches, and the page of one cache: hit ratios, loads and servers.
 */

import type { JSX } from 'preact'
import type { ConsoleView } from '../data/view.ts'
import { useAddressText } from '../frame/address-state.ts'
import { hrefOf } from '../frame/route.ts'
import { type Column, ColumnTable } from '../parts/column-table.tsx'
import { State } from '../parts/icon.tsx'
import { EmptyState, Head, Panel } from '../parts/panel.tsx'
import { AsOf, formatCount, Quantity, rateParts, timeParts } from '../parts/quantity.tsx'
import { matches, Search } from '../parts/rows.tsx'
import {
  type CacheFigures,
  type CacheServer,
  computeFigures,
  isFailing,
  selectCaches,
} from './cache-list.ts'
import { HotKeys, Removal } from './keys.tsx'

const period = 'in the last 30 to 60 seconds'
const legend =
  'Near, shared and stale hits are shares of all reads. “Since start” is the hit ratio since each process started.'
const percent = (ratio: number) => <Quantity of={[(100 * ratio).toFixed(1), '%']} />
const time = (ms: number) => <Quantity of={timeParts(ms)} />

const figure = (
  title: string,
  name: keyof CacheFigures,
  format: (value: number) => JSX.Element | string,
  classes = 'num w',
): Column<CacheFigures> => [
  title,
  (row) => (Number.isNaN(row[name]) ? '–' : format(row[name])),
  classes,
]

const figureColumns = [
  figure('reads', 'readsPerSecond', (rate) => <Quantity of={rateParts(rate)} />),
  figure('hit ratio', 'hitRatio', percent, 'num'),
  figure('near', 'nearRatio', percent),
  figure('shared', 'sharedRatio', percent),
  figure('stale', 'staleRatio', percent),
  figure('since start', 'lifetimeHitRatio', percent),
  figure('loads', 'loads', formatCount),
  figure('failed', 'loadFailures', formatCount, 'num'),
  figure('mean load', 'loadMeanMs', time),
]

const Unreported = ({ title }: { readonly title: string }): JSX.Element => (
  <EmptyState title={title}>
    The figures of a cache are in its processes, not in the store. They appear here when a process
    calls <code>inspectable(node)</code>.
  </EmptyState>
)

export function Caches({ view }: { readonly view: ConsoleView }): JSX.Element {
  const [search, setSearch] = useAddressText('q')
  const caches = selectCaches(view)
  const rows = caches
    .filter(({ name }) => matches(search, name))
    .map((cache) => ({ ...cache, ...computeFigures(cache.reports) }))
  return (
    <>
      <Head title="Caches" say={legend}>
        <Search label="Name" text={search} change={setSearch} />
      </Head>
      <Panel id="caches" title="Reads and loads" aside={period}>
        {caches.length === 0 ? (
          <Unreported title="No process reports a cache" />
        ) : (
          <ColumnTable
            label="Caches"
            rows={rows}
            keyOf={({ name }) => name}
            columns={[
              ['name', ({ name }) => <a href={hrefOf('caches', name)}>{name}</a>, 'user-text'],
              ...figureColumns,
              ['servers', ({ servers }) => <ServerCount servers={servers} />],
            ]}
          />
        )}
      </Panel>
    </>
  )
}

function ServerCount({ servers }: { readonly servers: readonly CacheServer[] }): JSX.Element {
  if (servers.length === 0) return <span class="q">unknown</span>
  const failing = servers.filter(isFailing).length
  return failing === 0 ? (
    <State icon="ok">{servers.length} in use</State>
  ) : (
    <State icon="bad" tone="bad">
      {failing} failing
    </State>
  )
}

function ServerState({ open, halfOpen }: CacheServer): JSX.Element {
  if (open.length > 0)
    return (
      <State icon="bad" tone="bad">
        open: bypassed
      </State>
    )
  if (halfOpen.length > 0)
    return (
      <State icon="warn" tone="warn">
        half-open: probing
      </State>
    )
  return <State icon="ok">closed: in use</State>
}

export function CachePage({
  view,
  id,
}: {
  readonly view: ConsoleView
  readonly id: string
}): JSX.Element {
  const cache = selectCaches(view).find(({ name }) => name === id)
  const head = <Head title={id} up={['caches', 'Caches']} say={legend} />
  if (cache === undefined)
    return (
      <>
        {head}
        <Unreported title="No process reports this cache" />
      </>
    )
  return (
    <>
      {head}
      <Panel id="reads" title="Reads and loads" aside={period}>
        <ColumnTable
          label="Processes"
          rows={cache.reports.map((report) => ({ ...report, ...computeFigures([report]) }))}
          keyOf={({ instance }) => instance}
          classOf={({ old }) => (old ? 'old' : '')}
          columns={[
            [
              'process',
              ({ instance, old, atMs }) => (
                <>
                  <a href={hrefOf('processes', instance)}>{instance}</a>
                  <AsOf old={old} atMs={atMs} />
                </>
              ),
              'user-text',
            ],
            ...figureColumns,
            figure('longest', 'loadLongestMs', time),
          ]}
        />
      </Panel>
      {cache.servers.length > 0 && (
        <Panel id="servers" title="Servers">
          <ColumnTable
            label="Servers"
            rows={cache.servers}
            keyOf={({ server }) => server}
            columns={[
              ['server', ({ server }) => server, 'user-text'],
              ['circuit', (server) => <ServerState {...server} />],
              [
                'failing for',
                ({ open, halfOpen }) => [...open, ...halfOpen].join(', ') || 'no process',
                'user-text w',
              ],
            ]}
          />
        </Panel>
      )}
      <HotKeys view={view} cache={cache} />
      <Removal view={view} cache={cache} />
    </>
  )
}
