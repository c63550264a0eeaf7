/**
 * Services: the cause of slowness first, then where their instances run, and their breakers and limits.
 */

import type { JSX } from 'preact'
import { visibleText } from '../../work/visible-text.ts'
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
import type { OverriddenGuard } from './guard-list.ts'
import { currentGuards, listRestrictions, Restrictions } from './restrictions.tsx'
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
            [
              'state',
              (row) => <ServiceState of={row} restrictions={listRestrictions(view, row)} />,
            ],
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

function ServiceState(props: {
  readonly of: Service
  readonly restrictions: readonly string[]
}): JSX.Element {
  const { of, restrictions } = props
  const onlyLooksWell = of.state === 'well' && restrictions.length > 0
  return (
    <>
      {!onlyLooksWell && stateOf(of)}
      <Restrictions of={restrictions} />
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
  const guards = currentGuards(props.view).filter(({ name }) => matches(props.search, name))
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
            ['name', ({ name }) => visibleText(name), 'user-text'],
            ['rule', ({ rule }) => rule, 'w'],
            ['state', (guard) => <GuardState {...guard} />, 'user-text'],
          ]}
        />
      )}
    </Panel>
  )
}

function GuardState({ openAt, use, forced, overrides }: OverriddenGuard): JSX.Element {
  const circuit = forced ? `forced ${forced}` : openAt.length > 0 && 'open'
  const values = overrides.map(({ name, value }) => `${name}=${value}`).join(' ')
  return (
    <>
      {circuit ? (
        <State icon="warn" tone="warn">
          {circuit} {openAt.length > 0 && `at ${openAt.join(', ')}`}
        </State>
      ) : (
        use
      )}
      {values !== '' && (
        <div>
          <a href={hrefOf('rules')}>overridden: {values}</a>
        </div>
      )}
    </>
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
