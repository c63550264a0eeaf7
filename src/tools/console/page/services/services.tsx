/**
 * Services: the cause of slowness first, then where their instances run, and their breakers and limits.
 */

import type { JSX } from 'preact'
import { useHistories } from '../data/histories.ts'
import { groupBy } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { useAddressText } from '../frame/address-state.ts'
import { hrefOf } from '../frame/route.ts'
import { Sparkline } from '../parts/chart.tsx'
import { ColumnTable } from '../parts/column-table.tsx'
import { State } from '../parts/icon.tsx'
import { Head, Panel } from '../parts/panel.tsx'
import { formatDuration } from '../parts/quantity.tsx'
import { matches, rowsMax, Search } from '../parts/rows.tsx'
import { callColumns, latencyCell, serviceLink } from './call-columns.tsx'
import { selectGuards } from './guard-list.ts'
import {
  isUnhealthy,
  type Service,
  selectServices,
  slowMedianMs,
  slowTailMs,
  titleOf,
} from './service-list.ts'
import { Traffic } from './traffic.tsx'
import { Upstreams } from './upstreams.tsx'

export function Services({ view }: { readonly view: ConsoleView }): JSX.Element {
  const [search, setSearch] = useAddressText('q')
  const unhealthy = selectServices(view).find(isUnhealthy)
  const visible = selectServices(view).filter(({ service, state }) =>
    matches(search, service, state),
  )
  const latencyOf = ({ service }: Service): string => `calls/${service}/p99Ms`
  const { series } = useHistories(visible.slice(0, rowsMax).map(latencyOf))
  return (
    <>
      <Head
        title={unhealthy ? titleOf(unhealthy) : 'Services'}
        say="The cause comes first. “Itself” is the mean time of a call without the calls to others."
      >
        <Search label="Name or state" text={search} change={setSearch} />
      </Head>
      <Upstreams view={view} search={search} />
      <section class="panel">
        <ColumnTable<Service>
          label="Services, the cause first"
          rows={visible}
          keyOf={({ service }) => service}
          classOf={(row) => (isUnhealthy(row) ? 'hot' : '')}
          columns={[
            ['service', ({ service }) => serviceLink(service)],
            ['state', stateOf],
            ['itself', (row) => latencyCell(row, row.ownMs), 'num w'],
            ...callColumns(),
            ['instances', ({ instances }) => instances.length, 'num w'],
            [
              'releases',
              ({ instances }) =>
                [...new Set(instances.flatMap(({ release }) => release ?? []))].join(', ') || '–',
              'w',
            ],
            [
              'p99 over time',
              (row) => (
                <Sparkline values={series[latencyOf(row)]} least={100} warn={isUnhealthy(row)} />
              ),
              'num w',
            ],
          ]}
        />
        <p class="more">
          RPC calls of the last 20 s; p50 and p99 of the slowest instance. Slow means a p50 of{' '}
          {formatDuration(slowMedianMs)} or a p99 of {formatDuration(slowTailMs)}.
        </p>
      </section>
      <Traffic view={view} />
      <Guards view={view} search={search} />
      <Machines services={visible.slice(0, rowsMax)} />
    </>
  )
}

function stateOf({ state, waitsFor }: Service): JSX.Element {
  if (state === 'well') return <State icon="ok">well</State>
  if (state === 'waits') return <State icon="wait">waits for {waitsFor}</State>
  return (
    <State icon="warn" tone="warn">
      {state}
    </State>
  )
}

function Guards(props: { readonly view: ConsoleView; readonly search: string }): JSX.Element {
  const guards = selectGuards(props.view).filter(({ name }) => matches(props.search, name))
  return (
    <Panel id="guards" title="Breakers and limits" size="c8">
      {guards.length === 0 ? (
        <p class="q">A policy or a limiter appears here when a process defines it.</p>
      ) : (
        <ColumnTable
          label="Policies and limiters, open breakers first"
          rows={guards}
          keyOf={({ name, rule }) => `${name} ${rule}`}
          classOf={({ openAt }) => (openAt.length > 0 ? 'hot' : '')}
          columns={[
            ['name', ({ name }) => name],
            ['rule', ({ rule }) => rule, 'w'],
            [
              'state',
              ({ openAt, use }) =>
                openAt.length > 0 ? (
                  <State icon="warn" tone="warn">
                    open at {openAt.join(', ')}
                  </State>
                ) : (
                  use
                ),
            ],
          ]}
        />
      )}
    </Panel>
  )
}

function Machines({ services }: { readonly services: readonly Service[] }): JSX.Element {
  const machines = groupBy(
    services.flatMap(({ instances }) => instances),
    ({ machine = 'not published' }) => machine,
  )
  return (
    <Panel id="machines" title="Instances, by machine" size="c4">
      {[...machines].map(([machine, instances]) => (
        <div key={machine}>
          <h3 class="cut">{machine}</h3>
          <p class="keys">
            {[...new Set(instances.map(({ instance }) => instance))].map((instance) => (
              <a key={instance} href={hrefOf('processes', instance)}>
                {instance}
              </a>
            ))}
          </p>
        </div>
      ))}
    </Panel>
  )
}
