/**
 * A flame graph: callers above their callees, each as wide as its share. A click enlarges a frame.
 */
import type { JSX } from 'preact'
import { useMemo, useState } from 'preact/hooks'
import {
  type Frame,
  stackOf,
  totalWeights,
} from '../../../../core/observability/profiling/call-tree.ts'
import { isAppCode, keyOf } from './hot-spot.ts'

interface Box {
  readonly frame: Frame
  readonly row: number
  readonly total: number
  /** Shares of the whole width. */
  readonly left: number
  readonly width: number
  /** Where its next callee begins. */
  next: number
}

const rowPixels = 21
/** Narrower frames appear when their caller is enlarged. */
const widthMin = 0.004

/** By the index of the frame. The enlarged frame and its callers take the whole width. */
function layout(frames: readonly Frame[], enlarged: number): ReadonlyMap<number, Box> {
  const totals = totalWeights(frames)
  const trail = new Set([0, ...stackOf(frames, enlarged)])
  const boxes = new Map<number, Box>()
  for (const [index, frame] of frames.entries()) {
    const caller = boxes.get(frame.parent)
    const row = (caller?.row ?? -1) + 1
    const total = totals[index] ?? 0
    const width = total / (totals[enlarged] || 1)
    if (trail.has(index)) boxes.set(index, { frame, row, total, left: 0, width: 1, next: 0 })
    else if (caller !== undefined && row >= trail.size && width >= widthMin) {
      boxes.set(index, { frame, row, total, left: caller.next, width, next: caller.next })
      caller.next += width
    }
  }
  return boxes
}

export function FlameGraph(props: {
  readonly frames: readonly Frame[]
  readonly hot: Frame
  format(weight: number): string
}): JSX.Element {
  const { frames, hot, format } = props
  const [enlarged, enlarge] = useState(0)
  const boxes = useMemo(() => [...layout(frames, enlarged)], [frames, enlarged])
  const rows = Math.max(...boxes.map(([, { row }]) => row)) + 1
  return (
    <section class="flame" aria-label="Flame graph" style={{ height: `${rows * rowPixels}px` }}>
      {boxes.map(([index, { frame, row, total, left, width }]) => {
        const isHot = keyOf(frame) === keyOf(hot)
        const text = `${index === 0 ? 'all' : frame.name}, ${format(total)}`
        return (
          <button
            type="button"
            key={index}
            class={isHot ? 'hottest' : isAppCode(frame) ? '' : 'library'}
            title={frame.file === '' ? text : `${text}\n${frame.file}:${frame.line}`}
            aria-label={text}
            style={{
              top: `${row * rowPixels}px`,
              left: `${left * 100}%`,
              width: `${width * 100}%`,
            }}
            onClick={() => enlarge(index)}
          >
            {width > 0.025 && `${isHot ? '▲ ' : ''}${text}`}
          </button>
        )
      })}
    </section>
  )
}
