/**
 * Traces: a search over what all processes have recorded, with the place where most of the time went.
 */

import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { TraceQuery } from '../../../../core/observability/tracing/recorded-trace.ts'
import type { ConsoleView } from '../data/view.ts'
import { useAddressChoice } from '../frame/address-state.ts'
import { hrefOf, navigations, replaceRoute, route } from '../frame/route.ts'
import { TableHead } from '../parts/column-table.tsx'
import { Icon, State } from '../parts/icon.tsx'
import { EmptyState, Head } from '../parts/panel.tsx'
import { formatTime, Quantity } from '../parts/quantity.tsx'
import { Pick } from '../parts/rows.tsx'
import { type Parameters, toQueryString } from '../work/requests.ts'
import type { AssembledTrace } from './assembled-trace.ts'
import {
  findTraces,
  listRecorders,
  listSilentRecorders,
  tracesShown,
  useGathered,
} from './trace-requests.ts'
import { fineTime, placeOf, Silent, shareOf, slowMs } from './trace-words.tsx'

interface Search extends Required<Pick<TraceQuery, 'text' | 'tookMsMin' | 'failed'>> {
  readonly service: string
}

/** @param text from a link such as `#/traces/o-17`. */
function parseSearch(query: URLSearchParams, text: string): Search {
  const tookMsMin = Math.floor(Number(query.get('took'))) || 0
  return {
    text: (query.get('q') ?? text).slice(0, 200),
    service: query.get('service') ?? '',
    tookMsMin: Math.max(0, Math.min(tookMsMin, 86_400_000)),
    failed: query.has('failed'),
  }
}

const orders = [
  { key: 'slowest', text: 'Slowest' },
  { key: 'newest', text: 'Newest' },
] as const

export function Traces({
  view,
  text = '',
}: {
  readonly view: ConsoleView
  readonly text?: string
}): JSX.Element {
  const search = parseSearch(route.value.query, text)
  const [order, setOrder] = useAddressChoice('order', ['slowest', 'newest'])
  // Each press of the button searches again, also for the same.
  const [presses, setPresses] = useState(0)
  function submit(fields: Parameters): void {
    replaceRoute(`${hrefOf('traces')}?${toQueryString({ ...fields, order })}`)
    setPresses(presses + 1)
  }
  const recorders = listRecorders(view)
  const processes = view.processes.filter(({ instance }) => recorders.includes(instance))
  const searched = processes
    .filter(({ service }) => !search.service || service === search.service)
    .map(({ instance }) => instance)
  const found = useGathered([search, order, recorders, presses], () =>
    findTraces(recorders, searched, { ...search, order }),
  )
  return (
    <>
      <Head
        title="Traces"
        say="One request through all services, with the place where most of the time went."
      >
        <Pick label="First" choices={orders} chosen={order} choose={(key) => setOrder(key)} />
      </Head>
      <SearchForm
        key={navigations.count}
        shown={search}
        services={[...new Set(processes.map(({ service }) => service))]}
        search={submit}
      />
      <Silent instances={[...listSilentRecorders(view), ...(found?.silent ?? [])]} />
      <Finding traces={found?.items ?? []} />
      <section class="panel">
        {recorders.length === 0 ? (
          <EmptyState title="No process records traces">
            Add traceRecorder() of holdfast/observability to the option observe of each node.
          </EmptyState>
        ) : (
          <Results traces={found?.items} />
        )}
      </section>
    </>
  )
}

function SearchForm(props: {
  readonly shown: Search
  readonly services: readonly string[]
  search(fields: Parameters): void
}): JSX.Element {
  const [service, setService] = useState(props.shown.service)
  function submit(event: SubmitEvent): void {
    event.preventDefault()
    const form = new FormData(event.currentTarget as HTMLFormElement)
    props.search(Object.fromEntries([...form].map(([name, value]) => [name, String(value)])))
  }
  return (
    <form class="row trace-search" onSubmit={submit}>
      <input
        type="search"
        name="q"
        maxLength={200}
        defaultValue={props.shown.text}
        aria-label="Search traces"
        placeholder="Trace, order, route or text"
      />
      <select
        name="service"
        aria-label="Service"
        value={service}
        onChange={({ currentTarget }) => setService(currentTarget.value)}
      >
        <option value="">All services</option>
        {props.services.map((name) => (
          <option key={name}>{name}</option>
        ))}
      </select>
      <label>
        at least{' '}
        <input
          type="number"
          name="took"
          min={0}
          max={86_400_000}
          placeholder="0"
          defaultValue={props.shown.tookMsMin || ''}
        />{' '}
        ms
      </label>
      <label>
        <input type="checkbox" name="failed" defaultChecked={props.shown.failed} /> only with errors
      </label>
      <button type="submit" class="go">
        Search
      </button>
    </form>
  )
}

/** Says so if most of the slow ones have one cause. */
function Finding({ traces }: { readonly traces: readonly AssembledTrace[] }): JSX.Element | null {
  const causes = traces
    .filter(({ tookMs, hasGaps }) => tookMs >= slowMs && !hasGaps)
    .map(({ costs }) => costs[0]?.instance)
  const countOf = (cause: unknown): number => causes.filter((other) => other === cause).length
  const cause = causes.find((one) => countOf(one) > Math.max(1, causes.length / 2))
  if (cause === undefined) return null
  return (
    <div class="note warn">
      <Icon name="warn" />
      <div>
        <b>
          {countOf(cause)} of these {causes.length} traces above {slowMs} ms spend most time in{' '}
          {cause}.
        </b>
      </div>
      <a href={hrefOf('processes', cause)}>See {cause}</a>
    </div>
  )
}

function Results({
  traces,
}: {
  readonly traces: readonly AssembledTrace[] | undefined
}): JSX.Element {
  if (traces === undefined) return <p class="q">Searching …</p>
  if (traces.length === 0) {
    return (
      <EmptyState title="No such trace">
        Each process keeps its last recent, slow and failed ones.
      </EmptyState>
    )
  }
  const longestMs = Math.max(...traces.map(({ tookMs }) => tookMs))
  const barHeading = <span class="unseen">as a bar</span>
  return (
    <>
      <table aria-label="Traces">
        <TableHead
          headings={[
            'trace',
            ['request', 'w'],
            ['took', 'num'],
            [barHeading, 'w trace-bar'],
            'most time in',
            ['spans', 'num w'],
            ['began', 'num w'],
          ]}
        />
        <tbody>
          {traces.map((trace) => (
            <Row key={trace.traceId} trace={trace} longestMs={longestMs} />
          ))}
        </tbody>
      </table>
      {traces.length === tracesShown && <p class="more">The search finds further ones.</p>}
    </>
  )
}

function Row(props: { readonly trace: AssembledTrace; readonly longestMs: number }): JSX.Element {
  const { traceId, name, tookMs, costs, failures, isOpen, rows, startMs, hasGaps } = props.trace
  const largestCost = hasGaps
    ? 'spans are missing'
    : costs[0] && `${placeOf(costs[0])}, ${shareOf(costs[0])}`
  const isSlow = tookMs >= slowMs
  return (
    <tr data-trace={traceId}>
      <th scope="row">
        <a class="mono" href={hrefOf('traces', traceId)}>
          {traceId.slice(0, 8)}
        </a>{' '}
        {failures > 0 && (
          <State icon="bad" tone="bad">
            error
          </State>
        )}
        {isOpen && <State icon="run">runs</State>}
      </th>
      <td class="w">{name}</td>
      <td class="num">
        <Quantity of={fineTime(tookMs)} />
      </td>
      <td class="w">
        <i
          class={`span-bar ${isSlow ? 'slow' : ''}`}
          style={{ width: `${(100 * tookMs) / props.longestMs}%` }}
        />
      </td>
      <td>
        {isSlow ? (
          <State icon="warn" tone="warn">
            {largestCost}
          </State>
        ) : (
          largestCost
        )}
      </td>
      <td class="num w">{rows.length}</td>
      <td class="num w">{formatTime(startMs)}</td>
    </tr>
  )
}
