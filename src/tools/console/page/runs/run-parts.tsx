/**
 * The parts of a workflow run: what it is doing, how the code differs from its history, and its streams.
 */
import type { JSX } from 'preact'
import type { RunActivity, RunDifference, RunStreams } from '../../work/runs/types.ts'
import type { WorkValue } from '../../work/types.ts'
import { view } from '../data/view.ts'
import { workHref } from '../frame/route.ts'
import { Panel } from '../parts/panel.tsx'
import { formatCount, formatDuration, pluralize } from '../parts/quantity.tsx'
import { formatRelative, When } from '../parts/when.tsx'
import { Status } from '../work/parts.tsx'

const dueWords: Readonly<Record<string, string>> = {
  sleeping: 'wakes',
  retrying: 'next attempt',
  delayed: 'starts',
  waiting: 'due',
}

/** @param after the status of the run, if that stands before it. */
export function Activity(props: {
  readonly of: RunActivity
  readonly after?: string
}): JSX.Element {
  const { status, type, label, sinceMs, dueAtMs, link, hasOthers, isAfter } = props.of
  const nowMs = view.value?.nowMs ?? Date.now()
  const elapsed = formatDuration(Math.max(1_000, nowMs - (sinceMs ?? nowMs)))
  const hasEnded = ['completed', 'failed', 'cancelled'].includes(status)
  const isRepeated = status === props.after
  return (
    <span class="activity">
      {label === undefined && status === 'running' && <small>no step is stored yet</small>}
      {label !== undefined && (
        <span>
          <small>{isAfter ? `after ${type}` : type}</small>{' '}
          {link ? <a href={workHref(link)}>{label}</a> : <b>{label}</b>}
          {hasOthers && <small> and others</small>}
        </span>
      )}{' '}
      <span>
        {!isRepeated && <Status status={status} />}{' '}
        {sinceMs !== undefined && (
          <span class="q nb" title={new Date(sinceMs).toJSON()}>
            {hasEnded ? `${elapsed} ago` : `for ${elapsed}`}
          </span>
        )}
      </span>{' '}
      {dueAtMs !== undefined && (
        <span class="q nb" title={new Date(dueAtMs).toJSON()}>
          {dueWords[status] ?? 'times out'} {formatRelative(dueAtMs)}
        </span>
      )}
    </span>
  )
}

export function Difference(props: {
  readonly of: RunDifference
  readonly checkAtMs: number | undefined
  readonly isCancelled: boolean
}): JSX.Element {
  const { expected, got, remedy } = props.of
  return (
    <Panel id="difference" title="Parked: the code does not fit this run" size="work difference">
      <dl class="facts">
        <dt>Expected</dt>
        <dd>
          <code>{expected}</code>
        </dd>
        <dt>Got</dt>
        <dd>
          <code>{got}</code>
        </dd>
        <dt>Remedy</dt>
        <dd>{remedy.replace(/^\w/, (first) => first.toUpperCase())}.</dd>
        {props.checkAtMs !== undefined && (
          <>
            <dt>Next check</dt>
            <dd>
              <When atMs={props.checkAtMs} />. The run{' '}
              {props.isCancelled ? 'is compensated' : 'goes on'} by itself once the code fits.
            </dd>
          </>
        )}
      </dl>
    </Panel>
  )
}

export function Streams({
  of: { count, items },
}: {
  readonly of: RunStreams<WorkValue>
}): JSX.Element {
  const all = pluralize(count, 'value')
  const first = count - items.length + 1
  const aside = first === 1 ? all : `the last ${items.length} of ${all}`
  const rows = items.map(({ stream, origin, value }, at) => (
    <li key={first + at}>
      <span class="q">
        #{formatCount(first + at)} <b>{stream}</b> {origin}
      </span>
      {'json' in value ? (
        <code>{JSON.stringify(value.json)}</code>
      ) : (
        <span class="q">{value.hidden}</span>
      )}
    </li>
  ))
  return (
    <Panel id="streams" title="Streams" aside={`${aside}, newest first`}>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: it scrolls */}
      <ol class="streams" tabIndex={0}>
        {rows.reverse()}
      </ol>
    </Panel>
  )
}
