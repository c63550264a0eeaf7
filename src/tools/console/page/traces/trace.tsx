/**
 * One trace: where its time went, and its spans across all processes. Any other text than a trace id is a search, so that
 * other pages can link to the traces of an order.
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { findOffers } from '../data/commands.ts'
import type { ConsoleView } from '../data/view.ts'
import { hrefOf } from '../frame/route.ts'
import { Icon } from '../parts/icon.tsx'
import { Head, Panel } from '../parts/panel.tsx'
import { formatTime, pluralize } from '../parts/quantity.tsx'
import type { AssembledTrace } from './assembled-trace.ts'
import {
  fetchLogLines,
  listRecorders,
  listSilentRecorders,
  readTraces,
  useGathered,
} from './trace-requests.ts'
import { fineTime, placeOf, Silent, shareOf, slowMs } from './trace-words.tsx'
import { Traces } from './traces.tsx'
import { Waterfall } from './waterfall.tsx'

interface Props {
  readonly view: ConsoleView
  readonly id: string
}

const up = ['traces', 'Traces'] as const

export function TracePage({ view, id }: Props): JSX.Element {
  if (/^[\da-f]{32}$/.test(id)) return <Trace view={view} id={id} />
  return <Traces view={view} text={id.slice(0, 200)} />
}

function Trace({ view, id }: Props): JSX.Element {
  const [showsLines, setShowsLines] = useState(true)
  const recorders = listRecorders(view)
  const read = useGathered(
    recorders,
    () => readTraces(recorders, [id]),
    ({ isOpen }) => isOpen,
  )
  const trace = read?.items[0]
  const lines = useGathered([trace?.rows.length, findOffers(view, 'logs/')], () =>
    fetchLogLines(view, id),
  )
  const unanswered = [
    ...listSilentRecorders(view),
    ...(read?.silent ?? []),
    ...(lines?.silent ?? []),
  ]
  const silent = <Silent instances={unanswered} />
  if (read === undefined) return <p class="q">Reading the trace …</p>
  if (trace === undefined) {
    const say = 'Each process keeps its last recent, slow and failed traces, until it ends.'
    return (
      <>
        <Head up={up} title="This trace was not found" say={say} />
        {silent}
      </>
    )
  }
  const choice = (
    <label class="trace-lines">
      <input type="checkbox" checked={showsLines} onChange={() => setShowsLines(!showsLines)} /> log
      lines inline
    </label>
  )
  return (
    <>
      <Title trace={trace} />
      {silent}
      {trace.hasGaps ? <Gaps /> : <Costs trace={trace} />}
      <Panel id="spans" title="Spans" aside={choice}>
        <Waterfall trace={trace} lines={showsLines ? (lines?.items ?? []) : undefined} />
        {trace.lacksCaller && <p class="more">The spans of the caller are missing here.</p>}
        {trace.unconsumed > 0 && (
          <p class="more">
            For {pluralize(trace.unconsumed, 'message')}, the spans of the consumer are missing
            here: it has not run yet, runs in batches, or has not kept them.
          </p>
        )}
      </Panel>
    </>
  )
}

/** It takes the place of the costs, which would charge the time of the missing spans to their callers. */
function Gaps(): JSX.Element {
  return (
    <div class="note warn">
      <Icon name="warn" />
      <div>
        <b>Spans are missing</b>, so it is unknown where the time went. Their process has ended,
        does not answer, records no traces, or has not kept this one.
      </div>
    </div>
  )
}

function Title({ trace }: { readonly trace: AssembledTrace }): JSX.Element {
  const { traceId, name, tookMs, isOpen, startMs, rows, processes, failures } = trace
  const largestCost = trace.hasGaps ? undefined : trace.costs[0]
  const verb = `${isOpen ? 'has run for' : 'took'}${trace.hasGaps ? ' at least' : ''}`
  const took = `${name} ${verb} ${fineTime(tookMs).join(' ')}`
  const size = `${pluralize(rows.length, 'span')} in ${pluralize(processes, 'process', 'processes')}`
  const errors = failures === 0 ? 'no error' : `${failures} failed`
  return (
    <Head
      up={up}
      title={
        largestCost ? `${took}, ${shareOf(largestCost)} of it in ${placeOf(largestCost)}` : took
      }
      say={
        <>
          Trace <code>{traceId}</code> · {formatTime(startMs)} · {size}, {errors}
        </>
      }
    >
      {largestCost?.instance && (
        <a href={hrefOf('processes', largestCost.instance)}>See what {largestCost.instance} does</a>
      )}
    </Head>
  )
}

function Costs({ trace: { costs, tookMs } }: { readonly trace: AssembledTrace }): JSX.Element {
  const shown = costs.filter(({ share }) => share >= 0.01)
  const isCause = (index: number): boolean => index === 0 && tookMs >= slowMs
  return (
    <Panel id="costs" title="Where the time went">
      <div class="trace-costs">
        {shown.map((cost, index) => (
          <i
            key={placeOf(cost)}
            class={`span-bar ${isCause(index) ? 'slow' : ''}`}
            title={placeOf(cost)}
            style={{ width: `${100 * cost.share}%` }}
          />
        ))}
      </div>
      <p class="trace-legend">
        {shown.map((cost, index) => (
          <span key={placeOf(cost)}>
            <b class={isCause(index) ? 'warn' : ''}>{fineTime(cost.ms).join(' ')}</b> in{' '}
            {placeOf(cost)}
          </span>
        ))}
      </p>
    </Panel>
  )
}
