/**
 * Shared visual elements: colours, message glyphs, and the label for a member's state.
 */
import type { JSX } from 'preact'
import type { Hue, MessageStyle } from '../world/appearance.ts'
import type { Point } from '../world/experiment.ts'
import type { MemberState } from '../world/scene.ts'
import { t } from './settings.ts'

/** The class that sets `--hue`. */
export function hueClass(hue: Hue): string {
  return `hue-${typeof hue === 'number' && hue > 0 ? ((hue - 1) % 5) + 1 : hue}`
}

export const isRoutine = ({ sign }: MessageStyle): boolean => sign === 'beat' || sign === 'echo'

export const crossAt = ([x, y]: Point, size: number): string =>
  `M${x - size} ${y - size}l${2 * size} ${2 * size}m0 ${-2 * size}l${-2 * size} ${2 * size}`

export function statusLabel({ status, style, isSlow }: MemberState<unknown>): string {
  if (status === 'down') return t(['down', '已停止'])
  if (status === 'paused') return t(['paused', '已暂停'])
  return t(style.word) + (isSlow ? t([', slow', '，时钟慢']) : '')
}

const iconPaths: Readonly<Record<string, string>> = {
  yes: 'M-3.5 .5l2.5 2.8 4.5-5.8',
  no: crossAt([0, 0], 3),
}

export function MessageGlyph({
  shape,
  at,
  scale = 1,
}: {
  readonly shape: MessageStyle
  readonly at: Point
  readonly scale?: number
}): JSX.Element {
  const { sign, hue } = shape
  const path = iconPaths[sign]
  const half = path ? 9 : Math.max(9, 4 + sign.length * 3.8)
  return (
    <g class={`message ${hueClass(hue)}`} transform={`translate(${at}) scale(${scale})`}>
      {isRoutine(shape) ? (
        <circle class={sign} r="3" />
      ) : (
        <>
          <rect x={-half} y="-9" width={2 * half} height="18" rx={/[A-Z·]/.test(sign) ? 3 : 9} />
          {path ? <path d={path} /> : <text y="4">{sign}</text>}
        </>
      )}
    </g>
  )
}
