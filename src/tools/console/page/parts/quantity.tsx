/**
 * Formats numbers with their units. In tables the unit is a separate element, so that the digits line up.
 */
import type { JSX } from 'preact'

type Parts = readonly [number: string, unit: string]

export function Quantity({ of: [number, unit] }: { readonly of: Parts }): JSX.Element {
  return (
    <>
      {number}
      <small>{unit}</small>
    </>
  )
}

/** Shows the time of a stale value. */
export function AsOf(props: { readonly old: boolean; readonly atMs: number }): JSX.Element | null {
  return props.old ? <small class="as-of">as of {formatTime(props.atMs)}</small> : null
}

/** One unit, for tables. */
export function timeParts(ms: number): Parts {
  if (ms < 1_000) return [String(Math.max(0, Math.round(ms))), 'ms']
  if (ms < 9_950) return [(ms / 1_000).toFixed(1), 's']
  const seconds = Math.floor(ms / 1_000)
  if (seconds < 90) return [String(seconds), 's']
  const minutes = Math.floor(seconds / 60)
  if (minutes < 90) return [String(minutes), 'min']
  const hours = Math.floor(minutes / 60)
  return hours < 48 ? [String(hours), 'h'] : [String(Math.floor(hours / 24)), 'd']
}

/** For the scale of a chart, whose steps are round in seconds. */
export function formatAxisTime(ms: number): string {
  return ms < 90_000 || ms >= 600_000 ? timeParts(ms).join(' ') : `${Math.round(ms / 1_000)} s`
}

export function byteParts(count: number): Parts {
  if (count < 1_000_000) return [String(Math.ceil(count / 1_000)), 'kB']
  if (count < 1_000_000_000) return [String(Math.round(count / 1_000_000)), 'MB']
  return [(count / 1_000_000_000).toFixed(1), 'GB']
}

export const percentParts = (share: number): Parts => [String(Math.round(share)), '%']

export const rateParts = (count: number): Parts => [
  count < 100 ? count.toFixed(1) : formatCount(count),
  '/s',
]

/** Two units, for sentences: `8 min 9 s`. */
export function formatDuration(ms: number): string {
  const seconds = Math.floor(ms / 1_000)
  if (seconds < 90) return timeParts(ms).join(' ')
  const minutes = Math.floor(seconds / 60)
  if (minutes < 60) return `${minutes} min ${seconds % 60} s`
  const hours = Math.floor(minutes / 60)
  return hours < 48 ? `${hours} h ${minutes % 60} min` : `${Math.floor(hours / 24)} days`
}

export const formatCount = (count: number): string => Math.round(count).toLocaleString('en')

/** `1 process`, `3 processes`. */
export function pluralize(count: number, singular: string, plural = `${singular}s`): string {
  return `${formatCount(count)} ${count === 1 ? singular : plural}`
}

/** The browser's offset at that time: `UTC`, `UTC+2`, `UTC-3:30`. */
export function formatZone(atMs: number): string {
  const offset = new Date(atMs).getTimezoneOffset()
  if (offset === 0) return 'UTC'
  const hours = Math.floor(Math.abs(offset) / 60)
  const minutes = Math.abs(offset) % 60
  return `UTC${offset < 0 ? '+' : '-'}${hours}${minutes === 0 ? '' : `:${minutes}`}`
}

/** Formats the time of day in the browser's time zone, and names that zone. */
export const formatTime = (atMs: number, withSeconds = true): string =>
  `${formatClock(atMs, withSeconds)} ${formatZone(atMs)}`

/** The time of day alone, where the zone is shown nearby. */
export function formatClock(atMs: number, withSeconds = true): string {
  const at = new Date(atMs)
  const parts = [at.getHours(), at.getMinutes(), ...(withSeconds ? [at.getSeconds()] : [])]
  return parts.map((part) => String(part).padStart(2, '0')).join(':')
}
