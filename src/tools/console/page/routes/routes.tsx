/**
 * Gateway routes: where each leads, the health of its backends, and its traffic.
 */

import type { JSX } from 'preact'
import type { ConsoleView } from '../data/view.ts'
import { useAddressText } from '../frame/address-state.ts'
import { hrefOf } from '../frame/route.ts'
import { ColumnTable } from '../parts/column-table.tsx'
import { State } from '../parts/icon.tsx'
import { EmptyState, Head, Panel } from '../parts/panel.tsx'
import { formatCount, pluralize, Quantity, rateParts } from '../parts/quantity.tsx'
import { matches, Search } from '../parts/rows.tsx'
import { latencyCell } from '../services/call-columns.tsx'
import { type Gateway, type GatewayRoute, selectGateways } from './route-list.ts'

const isUp = ({ state }: { readonly state: string }): boolean =>
  state === 'healthy' || state === 'warming'
const isDown = ({ endpoints }: GatewayRoute): boolean => endpoints?.some(isUp) === false

export function Routes({ view }: { readonly view: ConsoleView }): JSX.Element {
  const [search, setSearch] = useAddressText('q')
  const gateways = selectGateways(view)
  const down = gateways.flatMap(({ routes }) => routes.filter(isDown)).length
  return (
    <>
      <Head
        title={down === 0 ? 'Routes' : `${pluralize(down, 'route')} without a healthy backend`}
        say="Requests and failures count from the start of each process. Answers and latency are of the last 20 s."
      >
        <Search label="Path or service" text={search} change={setSearch} />
      </Head>
      {gateways.length === 0 && (
        <section class="panel">
          <EmptyState title="No gateway is running">
            A gateway appears here when a process has started gateway(node, name, …) and
            inspectable(node).
          </EmptyState>
        </section>
      )}
      {gateways.map((gateway, at) => (
        <GatewayPanel key={gateway.name} id={`gateway-${at}`} of={gateway} search={search} />
      ))}
    </>
  )
}

function GatewayPanel(props: {
  readonly id: string
  readonly of: Gateway
  readonly search: string
}): JSX.Element {
  const { name, processes, inFlight, routes, old } = props.of
  const visible = routes
    .filter(({ path, to = '' }) => matches(props.search, path, to))
    .sort((item, other) => Number(isDown(other)) - Number(isDown(item)))
  return (
    <Panel
      id={props.id}
      title={name}
      aside={old ? 'does not answer' : `${pluralize(inFlight, 'request')} in flight`}
    >
      <ColumnTable<GatewayRoute>
        label={`Routes of ${name}`}
        rows={visible}
        keyOf={({ path }) => path}
        classOf={(route) => (old ? 'old' : isDown(route) ? 'hot' : '')}
        columns={[
          ['path', ({ path }) => <code>{path}</code>, 'reason'],
          ['service', ({ to = '–' }) => to, 'w reason'],
          ['backends', (route) => <Backends of={route} />, 'reason'],
          ['requests', ({ requests }) => formatCount(requests), 'num w'],
          ['failed', ({ failures }) => formatCount(failures), 'num'],
          [
            'answers',
            (route) => route.endpoints && <Quantity of={rateParts(route.perSecond)} />,
            'num w',
          ],
          ['p50', (route) => route.endpoints && latencyCell(route, route.p50Ms), 'num w'],
          ['p99', (route) => route.endpoints && latencyCell(route, route.p99Ms), 'num w'],
        ]}
      />
      <p class="more reason">
        Served by{' '}
        {processes.map(({ instance, address }, at) => (
          <span key={instance}>
            {at > 0 && ', '}
            <a href={hrefOf('processes', instance)}>{instance}</a>
            {address && ` at ${address}`}
          </span>
        ))}
      </p>
    </Panel>
  )
}

function Backends({ of: { endpoints, to } }: { readonly of: GatewayRoute }): JSX.Element {
  if (endpoints === undefined && to === undefined) return <span class="q">the gateway itself</span>
  if (endpoints === undefined) return <a href={hrefOf('services', to)}>called over RPC</a>
  if (endpoints.length === 0)
    return (
      <State icon="bad" tone="bad">
        none registered
      </State>
    )
  const up = endpoints.filter(isUp).length
  return (
    <>
      {up > 0 && <State icon="ok">{up} healthy</State>}
      {endpoints
        .filter((item) => !isUp(item))
        .map(({ instance, state, reason }) => (
          <div key={`${instance} ${state}`}>
            <State icon="warn" tone="warn">{`${instance}: ${state}`}</State>
            {reason && <div class="q">{reason}</div>}
          </div>
        ))}
    </>
  )
}
