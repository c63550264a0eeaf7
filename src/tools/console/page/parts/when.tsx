/**
 * Times with their date, in the reader's time zone. The tooltip has UTC and the distance from now.
 */

import type { JSX } from 'preact'
import { view } from '../data/view.ts'
import { formatClock, formatDuration, formatZone } from './quantity.tsx'

const pad2 = (part: number): string => String(part).padStart(2, '0')

/** `2026-11-03`. */
export function formatDate(atMs: number): string {
  const at = new Date(atMs)
  return `${at.getFullYear()}-${pad2(at.getMonth() + 1)}-${pad2(at.getDate())}`
}

/** `5 min 3 s ago`, `in 2 days`. */
export function formatRelative(atMs: number): string {
  const ms = atMs - (view.peek()?.nowMs ?? Date.now())
  if (Math.abs(ms) < 1_000) return 'now'
  return ms < 0 ? `${formatDuration(-ms)} ago` : `in ${formatDuration(ms)}`
}

export function When(props: {
  readonly atMs: number | undefined
  readonly withDistance?: boolean
}): JSX.Element | null {
  const { atMs, withDistance } = props
  const iso = atMs === undefined ? null : new Date(atMs).toJSON()
  if (atMs === undefined || iso === null) return null
  return (
    <>
      <time class="nb" dateTime={iso} title={`${iso}, ${formatRelative(atMs)}`}>
        {formatDate(atMs)} {formatClock(atMs)} <small>{formatZone(atMs)}</small>
      </time>
      {withDistance && (
        <>
          {' '}
          <small class="nb">{formatRelative(atMs)}</small>
        </>
      )}
    </>
  )
}
