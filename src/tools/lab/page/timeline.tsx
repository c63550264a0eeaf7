/**
 * The space-time diagram. Time runs to the right, each member has a lane, and messages are lines between lanes. Only the
 * visible part is drawn, and a frame without a new event only shifts it.
 */
import { useSignal } from '@preact/signals'
import type { JSX } from 'preact'
import { useLayoutEffect, useMemo, useRef } from 'preact/hooks'
import type { Point } from '../world/experiment.ts'
import type { Flight, MemberState, TimedNote } from '../world/scene.ts'
import type { World } from '../world/world.ts'
import { flightsBetween } from './diagram.tsx'
import type { PlayerProps } from './player.ts'
import { t } from './settings.ts'
import { crossAt, hueClass, isRoutine, MessageGlyph, statusLabel } from './signs.tsx'

/** Pixels for a millisecond, by the slowdown of the experiment. */
const scales = { 12: 1.2, 24: 2, 60: 4.2 }
const margin = 44
/** Beyond it the oldest routine messages are left out. */
const routineLinesMax = 200

interface Viewport {
  readonly world: World
  readonly fromMs: number
  readonly toMs: number
  readonly height: number
  laneOf(id: string): number
  xOf(atMs: number): number
}

export function Timeline({ player }: PlayerProps): JSX.Element {
  const { world, atMs } = player.head.value
  const pixelsPerMs = scales[world.experiment.slowdown]
  const xOf = (timeMs: number) => timeMs * pixelsPerMs
  const element = useRef<SVGSVGElement>(null)
  const width = useSignal(0)
  const shift = useRef(margin)
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => {
      width.value = entry?.contentRect.width ?? 0
    })
    observer.observe(element.current?.parentElement as Element)
    return () => observer.disconnect()
  }, [])
  if (width.value > 0) {
    // Keeps the playhead visible, and uses any extra width to show more of the past.
    const right = width.value * 0.9
    shift.current = Math.min(
      margin,
      right - xOf(atMs),
      Math.max(shift.current, 2 * margin - xOf(atMs), right - xOf(world.nowMs)),
    )
  }
  const ids = Object.keys(world.experiment.places)
  const gap = Math.max(19, Math.min(34, 180 / ids.length))
  const laneOf = (id: string) => 54 + ids.indexOf(id) * gap
  const height = 70 + (ids.length - 1) * gap
  const fromMs = Math.max(0, Math.floor(-shift.current / pixelsPerMs / 100) * 100)
  const toMs = fromMs + 100 + width.value / pixelsPerMs
  const recording = useMemo(
    () => (
      <Recording
        world={world}
        fromMs={fromMs}
        toMs={toMs}
        height={height}
        laneOf={laneOf}
        xOf={xOf}
      />
    ),
    [world.scene, fromMs, toMs],
  )
  const seek = ({ buttons, offsetX }: PointerEvent) => {
    if (buttons === 1) player.seek((offsetX - shift.current) / pixelsPerMs)
  }
  return (
    <svg
      ref={element}
      class="timeline"
      height={height}
      aria-hidden="true"
      onPointerDown={seek}
      onPointerMove={seek}
    >
      <g transform={`translate(${shift.current})`}>
        {recording}
        <rect class="veil" x={xOf(atMs)} y="20" width="100%" height={height} opacity="0.7" />
        <rect
          class="veil"
          x={xOf(world.nowMs + 1)}
          y="20"
          width="100%"
          height={height}
          opacity="0.7"
        />
        <path class="needle" d={`M${xOf(atMs)} 20V${height}`} />
      </g>
      <rect class="veil" x="-2" width="26" height={height} />
      {ids.map((id) => (
        <text key={id} class="lane-name" x="9" y={laneOf(id) + 4}>
          {id}
        </text>
      ))}
    </svg>
  )
}

function Recording(viewport: Viewport): JSX.Element {
  const { world, fromMs, toMs, height, xOf } = viewport
  const isVisible = ({ atMs }: { readonly atMs: number }) => atMs >= fromMs && atMs <= toMs
  const scenes = [world.sceneAt(fromMs), ...world.scenes.filter(isVisible)]
  const flights = flightsBetween(world, fromMs, toMs)
  const ticks = Array.from(
    { length: Math.ceil((toMs - fromMs) / 100) },
    (_, at) => fromMs + at * 100,
  )
  const lanes = world.scene.members.flatMap((_, index) => {
    const changes = scenes
      .map(({ atMs, members }) => ({ atMs, member: members[index] as MemberState<unknown> }))
      .filter(({ member }, at, all) => !looksAlike(member, all[at - 1]?.member))
    return changes.map(({ atMs, member }, at) =>
      laneSegment(viewport, member, atMs, changes[at + 1]?.atMs ?? toMs),
    )
  })
  return (
    <>
      {ticks.map((atMs) => (
        <g key={atMs}>
          <path class="gridline" d={`M${xOf(atMs)} 20V${height}`} />
          <text class="label hue-0" x={xOf(atMs)} y="12">
            {atMs}
          </text>
        </g>
      ))}
      <g>
        {flights
          .filter(isRoutine)
          .slice(-routineLinesMax)
          .map((flight) => messageLine(viewport, flight))}
      </g>
      <g>{lanes}</g>
      <g>
        {flights
          .filter((flight) => !isRoutine(flight))
          .map((flight) => messageLine(viewport, flight))}
      </g>
      <g>
        {world.scene.notes
          .filter((note) => note.isAction && isVisible(note))
          .map((note) => actionMark(viewport, note))}
      </g>
    </>
  )
}

function looksAlike(
  member: MemberState<unknown>,
  other: MemberState<unknown> | undefined,
): boolean {
  return (
    member === other ||
    (member.style.hue === other?.style.hue &&
      member.style.fill === other.style.fill &&
      statusLabel(member) === statusLabel(other))
  )
}

function laneSegment(
  { laneOf, xOf }: Viewport,
  member: MemberState<unknown>,
  fromMs: number,
  toMs: number,
): JSX.Element {
  const { id, status, style: memberStyle } = member
  const style = status === 'running' ? memberStyle.fill : status
  return (
    <path
      class={`lane lane-${style} ${hueClass(memberStyle.hue)}`}
      d={`M${xOf(fromMs)} ${laneOf(id)}H${xOf(toMs)}`}
    />
  )
}

function messageLine({ laneOf, xOf }: Viewport, flight: Flight): JSX.Element {
  const { sentMs, dueMs, lostMs } = flight
  const source = laneOf(flight.from)
  const target = laneOf(flight.to)
  // A message that a cut has stopped ends beside its sender's lane, and not on the lane of a bystander.
  const share = (lostMs ?? dueMs) < dueMs ? 15 / Math.abs(target - source) : 1
  const end: Point = [xOf(sentMs + (dueMs - sentMs) * share), source + (target - source) * share]
  return (
    <g class={isRoutine(flight) ? 'routine' : ''}>
      <path class={`flight ${hueClass(flight.hue)}`} d={`M${xOf(sentMs)} ${source}L${end}`} />
      {lostMs !== undefined && <path class="cross hue-bad" d={crossAt(end, 2.5)} />}
      {lostMs === undefined && !isRoutine(flight) && (
        <MessageGlyph shape={flight} at={end} scale={0.8} />
      )}
    </g>
  )
}

function actionMark(
  { laneOf, xOf, height }: Viewport,
  { atMs, kind, who, value, tone }: TimedNote,
): JSX.Element {
  const x = xOf(atMs)
  if (kind === 'kill') return <path class="cross hue-bad" d={crossAt([x, laneOf(who)], 5)} />
  if (kind !== 'cut' && kind !== 'join')
    return (
      <text class={`label hue-${tone ?? 0}`} x={x} y={laneOf(who) - 10}>
        {value}↓
      </text>
    )
  return (
    <g class="hue-warn">
      <path class="flight" stroke-dasharray="5 3" d={`M${x} 32V${height}`} />
      <text class="label" x={x} y="28">
        {t(kind === 'cut' ? ['cut', '切断'] : ['joined', '恢复'])}
      </text>
    </g>
  )
}
