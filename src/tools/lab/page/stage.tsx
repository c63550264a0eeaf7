/**
 * The interactive diagram, on which the user selects a member or draws a line to cut links.
 */
import { useSignal } from '@preact/signals'
import type { JSX } from 'preact'
import type { Point } from '../world/experiment.ts'
import { linksOf } from '../world/experiment.ts'
import { centre, crosses } from '../world/layout.ts'
import { toggleLinks } from './controls.tsx'
import { Diagram, endsOf, scaleOf, viewBox } from './diagram.tsx'
import type { PlayerProps } from './player.ts'
import { t } from './settings.ts'
import { statusLabel } from './signs.tsx'

function toSvgPoint({ currentTarget, clientX, clientY }: PointerEvent): Point {
  const matrix = (currentTarget as SVGSVGElement).getScreenCTM()?.inverse()
  const { x, y } = new DOMPoint(clientX, clientY).matrixTransform(matrix)
  return [x, y]
}

export function Stage({ player }: PlayerProps): JSX.Element {
  const { experiment, chosen } = player
  const stroke = useSignal<readonly [Point, Point] | undefined>(undefined)
  const crossed = () =>
    linksOf(experiment).filter(
      (link) => stroke.value && crosses(stroke.value, endsOf(experiment, link)),
    )
  return (
    <div class="board">
      <svg
        viewBox={viewBox}
        role="img"
        aria-label={t(['The members, and messages between them', '各成员及其间的消息'])}
        onPointerDown={(event) => {
          event.currentTarget.setPointerCapture(event.pointerId)
          stroke.value = [toSvgPoint(event), toSvgPoint(event)]
        }}
        onPointerMove={(event) => {
          if (stroke.value) stroke.value = [stroke.value[0], toSvgPoint(event)]
        }}
        onPointerUp={() => {
          if (crossed().length > 0) player.act(toggleLinks(player.scene.value, crossed()))
          stroke.value = undefined
        }}
        onPointerCancel={() => {
          stroke.value = undefined
        }}
      >
        <g>
          {crossed().map((link) => (
            <path key={link} class="aimed" d={`M${endsOf(experiment, link).join('L')}`} />
          ))}
        </g>
        <AnimatedDiagram player={player} />
        {stroke.value && <path class="stroke" d={`M${stroke.value.join('L')}`} />}
      </svg>
      {player.scene.value.members.map((member) => {
        const [x, y] = experiment.places[member.id] ?? centre
        return (
          <button
            key={member.id}
            type="button"
            class="choice"
            style={{
              left: `${x / 4.4}%`,
              top: `${y / 3.8}%`,
              width: `${17.5 * scaleOf(experiment)}%`,
            }}
            aria-label={`${member.id}: ${statusLabel(member)}`}
            aria-pressed={chosen.value === member.id}
            onClick={() => {
              chosen.value = member.id
            }}
          />
        )
      })}
    </div>
  )
}

/** Only this part is drawn again for every frame. */
function AnimatedDiagram({ player }: PlayerProps): JSX.Element {
  return <Diagram {...player.head.value} />
}
