/**
 * The waterfall: one row for each span on one scale of time, with events and log lines between them. A row opens to its
 * attributes.
 */

import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { hrefOf } from '../frame/route.ts'
import { Icon } from '../parts/icon.tsx'
import { formatClock, formatZone, Quantity } from '../parts/quantity.tsx'
import type { AssembledTrace, SpanRow } from './assembled-trace.ts'
import type { TraceLine } from './trace-requests.ts'
import { fineTime, slowMs } from './trace-words.tsx'

type Line = Omit<TraceLine, 'id' | 'process'>
const indentMax = 12
const tones: Readonly<Record<string, string>> = { warn: 'warn', error: 'bad', fatal: 'bad' }

export function Waterfall(props: {
  readonly trace: AssembledTrace
  /** `undefined` also hides the events. */
  readonly lines: readonly TraceLine[] | undefined
}): JSX.Element {
  const { trace, lines } = props
  const owners = lines?.map((line) => findSpan(trace.rows, line))
  function linesOf(row: SpanRow): Line[] {
    if (lines === undefined) return []
    const logged = lines.filter((_, index) => owners?.[index] === row)
    const events = row.events
      .filter(({ text }) => !lines.some((line) => line.text === text))
      .map((event) => ({ ...event, atMs: row.startMs - row.shiftMs + event.afterMs }))
    return [...logged, ...events].sort((a, b) => a.atMs - b.atMs)
  }
  return (
    <table class="fall" aria-labelledby="spans">
      <thead>
        <tr>
          <th scope="col" class="span-name">
            span
          </th>
          <th scope="col" class="lane">
            {[0, 25, 50, 75].map((at) => (
              <span key={at}>{at && fineTime((trace.tookMs * at) / 100).join(' ')}</span>
            ))}
          </th>
          <th scope="col" class="num">
            took
          </th>
        </tr>
      </thead>
      {trace.rows.map((row) => (
        <Span key={row.id} trace={trace} row={row} lines={linesOf(row)} />
      ))}
    </table>
  )
}

/** The innermost span that ran when the line was written, in its process if the trace knows that name. */
function findSpan(rows: readonly SpanRow[], { process, atMs }: TraceLine): SpanRow | undefined {
  const inProcess = rows.filter(({ instance }) => instance === process)
  const candidates = inProcess.length > 0 ? inProcess : rows
  const wasRunning = ({ startMs, shiftMs, tookMs }: SpanRow): boolean =>
    atMs + shiftMs >= Math.floor(startMs) && atMs + shiftMs <= startMs + tookMs
  return candidates.findLast(wasRunning) ?? candidates[0]
}

function toneOf({ error, ownMs, tookMs }: SpanRow, trace: AssembledTrace): string {
  if (error !== undefined) return 'failed'
  if (trace.tookMs >= slowMs && ownMs >= trace.tookMs / 5) return 'slow'
  return ownMs < tookMs / 2 ? 'waits' : ''
}

function Span(props: {
  readonly trace: AssembledTrace
  readonly row: SpanRow
  readonly lines: readonly Line[]
}): JSX.Element {
  const { trace, row, lines } = props
  const [isExpanded, setExpanded] = useState(false)
  const part = (ms: number): string => `${(100 * ms) / (trace.tookMs || 1)}%`
  const tone = toneOf(row, trace)
  const place = row.callee === undefined ? row.instance : `${row.instance} → ${row.callee}`
  return (
    <tbody style={{ '--depth': String(Math.min(indentMax, row.depth)) }} data-span={row.name}>
      <tr>
        <th scope="row" class="span-name">
          <button
            type="button"
            title={`${place}: ${row.name}`}
            aria-expanded={isExpanded}
            onClick={() => setExpanded(!isExpanded)}
          >
            {tone === 'slow' ? (
              <b class="warn">
                <Icon name="warn" /> {row.name}
              </b>
            ) : (
              row.name
            )}{' '}
            <small>
              {place}
              {row.isOpen && ', still runs'}
            </small>
          </button>
        </th>
        <td class="lane">
          <i
            class={`span-bar ${tone}`}
            style={{ marginLeft: part(row.startMs - trace.startMs), width: part(row.tookMs) }}
          />
        </td>
        <td class="num">
          <Quantity of={fineTime(row.tookMs)} />
        </td>
      </tr>
      {(isExpanded || row.error !== undefined || lines.length > 0) && (
        <tr>
          <td colSpan={3} class="span-notes">
            {isExpanded && <Attributes row={row} />}
            {lines.map(({ atMs, level, text }, index) => (
              <div key={index}>
                {formatClock(atMs)}.{String(Math.floor(atMs % 1_000)).padStart(3, '0')}{' '}
                {formatZone(atMs)} <b class={tones[level]}>{level}</b> {text}
              </div>
            ))}
            {row.error !== undefined && (
              <div class="bad">
                <b>failed</b> {row.error}
              </div>
            )}
          </td>
        </tr>
      )}
    </tbody>
  )
}

function Attributes({ row }: { readonly row: SpanRow }): JSX.Element {
  const { kind, instance, ownMs, shiftMs, attributes, links } = row
  const skew = Math.abs(shiftMs) >= 2 && { 'moved for clock skew': `${Math.round(shiftMs)} ms` }
  const all = { kind, process: instance, itself: fineTime(ownMs).join(' '), ...skew, ...attributes }
  return (
    <>
      {Object.entries(all).map(([name, value]) => (
        <div key={name}>
          {name}: <b>{String(value)}</b>
        </div>
      ))}
      {[...new Set(links)].map((traceId) => (
        <div key={traceId}>
          caused by <a href={hrefOf('traces', traceId)}>{traceId}</a>
        </div>
      ))}
    </>
  )
}
