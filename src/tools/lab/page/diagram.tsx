/**
 * The diagram of one moment: links, messages in transit, and members. Both the experiment page and the gallery draw it.
 */
import type { JSX } from 'preact'
import { useMemo } from 'preact/hooks'
import type { DialMark, Experiment, Point } from '../world/experiment.ts'
import { linksOf } from '../world/experiment.ts'
import { centre, onCircle } from '../world/layout.ts'
import { latencyMsMax } from '../world/network.ts'
import { countUntil, type Flight, type MemberState } from '../world/scene.ts'
import type { World } from '../world/world.ts'
import { crossAt, hueClass, isRoutine, MessageGlyph, statusLabel } from './signs.tsx'

export const viewBox = '0 0 440 380'

export function endsOf(
  { places }: Experiment,
  [from = '', to = '']: Iterable<string>,
): [Point, Point] {
  return [places[from] ?? centre, places[to] ?? centre]
}

/** Members are drawn smaller where there are many. */
export const scaleOf = ({ places }: Experiment): number =>
  Math.min(1, Math.sqrt(4.2 / (Object.keys(places).length - 1)))

export function flightsBetween(
  { network: { flights } }: World,
  fromMs: number,
  toMs: number,
): Flight[] {
  const until = (atMs: number) => countUntil(flights, atMs, ({ sentMs }) => sentMs)
  return flights.slice(until(fromMs - latencyMsMax - 1), until(toMs))
}

const interpolate = ([[x, y], [toX, toY]]: [Point, Point], share: number): Point => [
  x + (toX - x) * share,
  y + (toY - y) * share,
]

export function Diagram({
  world,
  atMs,
}: {
  readonly world: World
  readonly atMs: number
}): JSX.Element {
  const { experiment } = world
  const scene = world.sceneAt(atMs)
  // Routine messages lie below the others.
  const flights = flightsBetween(world, atMs, atMs).sort(
    (a, b) => Number(isRoutine(b)) - Number(isRoutine(a)),
  )
  const background = useMemo(
    () => (
      <g>
        {experiment.dial && <Dial marks={experiment.dial(scene)} />}
        {linksOf(experiment).map((link) => {
          const ends = endsOf(experiment, link)
          const isCut = scene.cuts.includes(link)
          return (
            <g key={link}>
              <path class={isCut ? 'link severed' : 'link'} d={`M${ends.join('L')}`} />
              {isCut && <path class="cross hue-warn" d={crossAt(interpolate(ends, 0.5), 3.5)} />}
            </g>
          )
        })}
      </g>
    ),
    [scene],
  )
  return (
    <g class={scene.members.length > 8 ? 'diagram crowded' : 'diagram'}>
      {background}
      <g>
        {flights.map((flight, index) => {
          const { from, to, sentMs, dueMs, lostMs = Infinity } = flight
          if (atMs >= dueMs) return null
          const at = interpolate(
            endsOf(experiment, [from, to]),
            (Math.min(atMs, lostMs) - sentMs) / (dueMs - sentMs),
          )
          return atMs >= lostMs ? (
            <path key={index} class="cross hue-bad" d={crossAt(at, 5)} />
          ) : (
            <MessageGlyph key={index} shape={flight} at={at} scale={1.1} />
          )
        })}
      </g>
      {scene.members.map((member) => (
        <MemberGlyph key={member.id} experiment={experiment} member={member} atMs={atMs} />
      ))}
    </g>
  )
}

function Dial({ marks }: { readonly marks: readonly DialMark[] }): JSX.Element {
  return (
    <g>
      <circle class="link" cx={centre[0]} cy={centre[1]} r="166" />
      {marks.map(({ turn, hue, isMarked }) => {
        const [x, y] = onCircle(turn, isMarked ? 178 : 166)
        return (
          <circle
            key={turn}
            class={`dial-mark ${hueClass(hue)}`}
            cx={x}
            cy={y}
            r={isMarked ? 5 : 4}
          />
        )
      })}
    </g>
  )
}

function MemberGlyph({
  experiment,
  member,
  atMs,
}: {
  readonly experiment: Experiment
  readonly member: MemberState<unknown>
  readonly atMs: number
}): JSX.Element {
  const { id, status, style, wakeAtMs, isSlow } = member
  const scale = scaleOf(experiment)
  const isRunning = status === 'running'
  const left = isRunning && style.timerMs ? Math.max(0, (wakeAtMs - atMs) / style.timerMs) : 0
  const badge = {
    down: crossAt([0, 0], 4),
    paused: 'M-3-4v8M3-4v8',
    running: isSlow && 'M0-5v5l4 2',
  }[status]
  return (
    <g
      class={`member ${isRunning ? style.fill : status} ${hueClass(style.hue)}`}
      transform={`translate(${experiment.places[id]})`}
    >
      <g transform={`scale(${scale})`}>
        <circle class="rim" r="32" />
        <circle
          class="timer"
          r="32"
          pathLength={100}
          stroke-dasharray={`${Math.min(1, left) * 100} 100`}
          transform="rotate(-90)"
        />
        <circle class="body" r="26" />
        <text class="name" y="7">
          {id}
        </text>
        {badge && (
          <g
            class={`badge ${hueClass(status === 'down' ? 'bad' : 'warn')}`}
            transform="translate(23 -23)"
          >
            <circle r="11" />
            <path class="cross" d={badge} />
          </g>
        )}
      </g>
      <text class="word" y={38 * scale + 13}>
        {statusLabel(member)}
      </text>
    </g>
  )
}
