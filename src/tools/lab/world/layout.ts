/**
 * The geometry of the stage, and the colours of values.
 */
import type { Point } from './experiment.ts'

export const centre: Point = [220, 184]

/** @param turn 0 to 1, clockwise from the top. */
export function onCircle(turn: number, radius: number): Point {
  const angle = 2 * Math.PI * turn
  return [centre[0] + radius * Math.sin(angle), centre[1] - radius * Math.cos(angle)]
}

export function circleOf(ids: readonly string[], radius = 140): Record<string, Point> {
  return Object.fromEntries(ids.map((id, at) => [id, onCircle(at / ids.length, radius)]))
}

/** Do two line segments intersect? */
export function crosses([a, b]: readonly [Point, Point], [c, d]: readonly [Point, Point]): boolean {
  const side = (from: Point, to: Point, [x, y]: Point): number =>
    (to[0] - from[0]) * (y - from[1]) - (to[1] - from[1]) * (x - from[0])
  return side(a, b, c) * side(a, b, d) < 0 && side(c, d, a) * side(c, d, b) < 0
}

/** The place of its first letter in the alphabet; 0, which is grey, without one. */
export const hueOf = (value: string | undefined): number => (value ? value.charCodeAt(0) % 32 : 0)
