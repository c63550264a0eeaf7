/**
 * Line charts of a value over time. All charts of a page share one cursor; arrow keys move it, too.
 */

import { type Signal, signal } from '@preact/signals'
import type { JSX } from 'preact'
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { Histories } from '../data/histories.ts'
import { type ConsoleEvent, view } from '../data/view.ts'
import { formatClock, formatTime } from './quantity.tsx'

export interface Line {
  readonly name: string
  /** The name of its time series. */
  readonly of: string
  readonly color: 'accent' | 'quiet' | 'warn' | 'bad'
  /** What the legend shows without a cursor, in place of the last value: a total, for example. */
  readonly overall?: number | null
}

interface ChartProps {
  readonly title: string
  readonly histories: Histories
  readonly lines: readonly Line[]
  /** Formats a value with its unit. */
  formatValue(value: number): string
  /** A threshold, drawn as a dashed line. */
  readonly limit?: readonly [value: number, text: string]
  /** The minimum range of the axis, so that noise near zero does not look like a spike. */
  readonly least: number
  /** The last interval is not over, so the line to it is dashed. */
  readonly isLastPartial?: boolean
}

const dayMs = 86_400_000
const weekday = (atMs: number): string =>
  new Date(atMs).toLocaleDateString('en', { weekday: 'short' })
const left = 50
const right = 4
const top = 20
const bottom = 20
const height = 152
/** 0 to 1, from the first point to the last. */
const cursor: Signal<number | undefined> = signal(undefined)

export function Chart(props: ChartProps): JSX.Element {
  const { title, histories, lines, formatValue } = props
  const [figure, width] = useWidth()
  const drawn = lines.map((line) => ({ ...line, values: histories.series[line.of] ?? [] }))
  const last = Math.max(1, (drawn[0]?.values.length ?? 0) - 1)
  const at = cursor.value === undefined ? last : Math.round(cursor.value * last)
  const move = (to: number): void => {
    cursor.value = Math.min(1, Math.max(0, to))
  }
  const format = (value: number | null | undefined): string =>
    value == null ? '–' : formatValue(value)
  // The last interval may have just begun.
  const legendValue = ({ overall, values }: Series[number]) =>
    overall === undefined ? (values[last] ?? values[last - 1]) : overall
  const summary = drawn.map((line) => `${line.name} ${format(legendValue(line))}`).join(', ')
  const isOverall = lines[0]?.overall !== undefined
  const cursorMs = histories.nowMs - (last - at) * histories.stepMs
  const underCursor = ({ values }: Series[number]) =>
    values[at] ?? (at === last && !isOverall ? values[at - 1] : null)
  return (
    <figure
      class="chart"
      ref={figure}
      aria-label={`${title}. ${isOverall ? 'Overall' : 'Now'}: ${summary}`}
      // biome-ignore lint/a11y/noNoninteractiveTabindex: the arrow keys move its cursor
      tabIndex={0}
      onPointerMove={({ clientX, currentTarget }) => {
        const box = currentTarget.getBoundingClientRect()
        move((clientX - box.left - left) / (box.width - left - right))
      }}
      onPointerLeave={() => {
        cursor.value = undefined
      }}
      onBlur={() => {
        cursor.value = undefined
      }}
      onKeyDown={({ key }) => {
        const by = { ArrowLeft: -1, ArrowRight: 1 }[key]
        if (by !== undefined) move((at + by) / last)
      }}
    >
      <figcaption>
        <h2>{title}</h2>
        <span class="keys">
          {cursor.value !== undefined && (
            <span class="key">
              {last * histories.stepMs > dayMs && `${weekday(cursorMs)} `}
              {formatTime(cursorMs, !isOverall)}
            </span>
          )}
          {drawn.map((line) => (
            <span class={`key ${line.color}`} key={line.name}>
              <i />
              {line.name}{' '}
              <b>{format(cursor.value === undefined ? legendValue(line) : underCursor(line))}</b>
            </span>
          ))}
        </span>
      </figcaption>
      <svg viewBox={`0 0 ${width} ${height}`} height={height} aria-hidden="true">
        <Plot {...props} drawn={drawn} width={width} last={last} />
        {cursor.value !== undefined && (
          <path
            class="cur"
            d={`M${left + (at * (width - left - right)) / last} ${top}V${height - bottom}`}
          />
        )}
      </svg>
    </figure>
  )
}

type Series = readonly (Line & { readonly values: readonly (number | null)[] })[]

function Plot(
  props: ChartProps & { readonly drawn: Series; readonly width: number; readonly last: number },
): JSX.Element {
  const { drawn, width, last, histories, limit, least, formatValue, isLastPartial } = props
  const values = drawn.flatMap((line) => line.values.map((value) => value ?? 0))
  const { high, gap } = scale(Math.max(least, ...values))
  const x = (index: number): number => left + (index * (width - left - right)) / last
  const y = (value: number): number => top + (1 - value / high) * (height - top - bottom)
  const grid = Array.from({ length: Math.round(high / gap) + 1 }, (_, index) => index * gap)
  const { nowMs, stepMs } = histories
  const xOf = (atMs: number): number => x(last - (nowMs - atMs) / stepMs)
  return (
    <>
      {grid.map((value) => (
        <g key={value}>
          <path class="grid" d={`M${left} ${y(value)}H${width}`} />
          <text class="tick" x={left - 6} y={y(value) + 4} text-anchor="end">
            {value === 0 ? 0 : formatValue(value)}
          </text>
        </g>
      ))}
      {timeTicks(nowMs, stepMs * last).map((atMs) => (
        <text class="tick" key={atMs} x={xOf(atMs)} y={height - 4} text-anchor="middle">
          {stepMs * last > dayMs ? weekday(atMs) : formatClock(atMs, false)}
        </text>
      ))}
      {limit !== undefined && limit[0] <= high && (
        <>
          <path class="limit" d={`M${left} ${y(limit[0])}H${width}`} />
          <text class="tick" x={left + 4} y={y(limit[0]) - 4}>
            {limit[1]}
          </text>
        </>
      )}
      {nowMs > 0 && (
        <Marks
          fromMs={nowMs - stepMs * last}
          top={0}
          bottom={height - bottom}
          width={width}
          x={(atMs) => Math.min(width - right, xOf(atMs))}
        />
      )}
      {drawn
        .map(({ name, color, values: points }, index) => (
          <g class={`line ${color}`} key={name}>
            {index === 0 && <path class="area" d={buildPath(points, x, y, y(0))} />}
            <path d={buildPath(isLastPartial ? points.slice(0, -1) : points, x, y)} />
            {isLastPartial && (
              <path class="partial" d={buildPath(points.slice(-2), (at) => x(last - 1 + at), y)} />
            )}
            <path class="dots" d={buildPath(isolatedPoints(points), x, y)} />
          </g>
        ))
        .reverse()}
    </>
  )
}

/** The points without a neighbour, which no line shows. */
const isolatedPoints = (points: readonly (number | null)[]): (number | null)[] =>
  points.map((value, at) => ((points[at - 1] ?? points[at + 1] ?? null) === null ? value : null))

/** Builds an SVG path with gaps at missing values. With `floor`, each segment becomes a closed area. */
function buildPath(
  points: readonly (number | null)[],
  x: (index: number) => number,
  y: (value: number) => number,
  floor?: number,
): string {
  let path = ''
  points.forEach((value, index) => {
    if (value === null) return
    const begins = (points[index - 1] ?? null) === null
    const ends = (points[index + 1] ?? null) === null
    const at = x(index).toFixed(1)
    if (begins) path += floor === undefined ? `M${at} ` : `M${at} ${floor}L${at} `
    else path += `L${at} `
    path += y(value).toFixed(1)
    // One point alone has no length; a short dash shows it.
    if (begins && ends) path += 'h1'
    if (ends && floor !== undefined) path += `V${floor}Z`
  })
  return path
}

/** Returns up to seven round local times, away from the edges. */
function timeTicks(nowMs: number, lengthMs: number): readonly number[] {
  const minutes = [1, 5, 10, 30, 240].find((step) => step * 60_000 * 6.5 > lengthMs) ?? 1_440
  const everyMs = minutes * 60_000
  const zoneMs = new Date(nowMs).getTimezoneOffset() * 60_000
  // The name of a day stands at its noon.
  const offsetMs = zoneMs + (everyMs === dayMs ? dayMs / 2 : 0)
  const firstMs = Math.ceil((nowMs - lengthMs - offsetMs) / everyMs) * everyMs + offsetMs
  return Array.from({ length: 7 }, (_, index) => firstMs + index * everyMs).filter(
    (atMs) => atMs > nowMs - lengthMs * 0.97 && atMs < nowMs - lengthMs * 0.03,
  )
}

/** Chooses a grid step of 1, 2 or 5 times a power of ten. */
function scale(max: number): { readonly high: number; readonly gap: number } {
  const raw = max / 3
  const magnitude = 10 ** Math.floor(Math.log10(raw))
  const gap = ([1, 2, 5, 10].find((step) => step * magnitude >= raw) ?? 10) * magnitude
  return { gap, high: Math.ceil(max / gap) * gap }
}

function useWidth(): [{ current: HTMLElement | null }, number] {
  const element = useRef<HTMLElement>(null)
  const [width, setWidth] = useState(400)
  useLayoutEffect(() => {
    const measure = (): void => setWidth(element.current?.clientWidth || 400)
    measure()
    const observer = new ResizeObserver(measure)
    if (element.current !== null) observer.observe(element.current)
    return () => observer.disconnect()
  }, [])
  return [element, width]
}

/** A small chart without axes, for table cells. */
export function Sparkline(props: {
  readonly values: readonly (number | null)[] | undefined
  readonly least: number
  readonly warn?: boolean
}): JSX.Element {
  const { values = [], least, warn = false } = props
  const max = Math.max(least, ...values.map((value) => value ?? 0))
  const path = buildPath(
    values,
    (index) => 1 + (index * 94) / Math.max(1, values.length - 1),
    (value) => 20 - (value / max) * 17,
  )
  return (
    <svg class={`spark line ${warn ? 'warn' : 'quiet'}`} viewBox="0 0 96 22" aria-hidden="true">
      <path d={path} />
    </svg>
  )
}

const labels: Readonly<Partial<Record<ConsoleEvent['kind'], string>>> = {
  ended: 'ended',
  quarantined: 'quarantined',
  paused: 'paused',
  resumed: 'resumed',
}
const marksMax = 5

/** Chart annotations for process exits, pauses and resumptions, which may explain a change in the data. */
function Marks(props: {
  readonly fromMs: number
  readonly top: number
  readonly bottom: number
  readonly width: number
  x(atMs: number): number
}): JSX.Element {
  const { fromMs, top, bottom, width, x } = props
  const marks = (view.value?.events ?? [])
    .filter(({ atMs, kind }) => atMs > fromMs && labels[kind] !== undefined)
    .slice(0, marksMax)
  const [newest] = marks
  const newestX = newest === undefined ? 0 : x(newest.atMs)
  return (
    <>
      {marks.map(({ atMs, instance }, index) => {
        // Only the newest has words; the others end below them.
        const from = index === 0 ? top : top + 14
        return <path class="mark" key={`${atMs} ${instance}`} d={`M${x(atMs)} ${from}V${bottom}`} />
      })}
      {newest !== undefined && (
        <text
          class="tick"
          x={newestX > width * 0.55 ? newestX - 4 : newestX + 4}
          y={top + 8}
          text-anchor={newestX > width * 0.55 ? 'end' : 'start'}
        >
          {newest.instance} {labels[newest.kind]}
        </text>
      )}
    </>
  )
}
