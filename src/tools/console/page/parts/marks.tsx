/**
 * Chart annotations for process exits, pauses and resumptions, which may explain a change in the data.
 */
import type { JSX } from 'preact'
import { type ConsoleEvent, view } from '../data/view.ts'

const labels: Readonly<Partial<Record<ConsoleEvent['kind'], string>>> = {
  ended: 'ended',
  quarantined: 'quarantined',
  paused: 'paused',
  resumed: 'resumed',
}
const marksMax = 5

export function Marks(props: {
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
