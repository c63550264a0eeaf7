/**
 * The queue of all future events: a binary heap ordered by virtual time. A seeded hash breaks ties, so each seed tries a
 * different order of simultaneous events.
 */
import type { Incarnation } from './machines/incarnation.ts'

export interface SimulatedEvent {
  /** Virtual microseconds. */
  atUs: number
  /** Orders events of one instant. */
  tie: number
  readonly owner: Incarnation
  readonly kind: string
  /** A digest of the event's payload, for the trace hash. */
  readonly digest: number
  /** Whether the event was postponed because its owner was paused. */
  deferred: boolean
  /** `undefined` once cancelled. */
  run: (() => void) | undefined
}

export interface EventQueue {
  push(event: SimulatedEvent): void
  /** The earliest event; `undefined` if there is none. */
  pop(): SimulatedEvent | undefined
  /** Removes the events for which `isDead` returns true. */
  purge(isDead: (event: SimulatedEvent) => boolean): void
  size(): number
}

function isBefore(left: SimulatedEvent, right: SimulatedEvent): boolean {
  return left.atUs < right.atUs || (left.atUs === right.atUs && left.tie < right.tie)
}

function siftDown(heap: SimulatedEvent[], start: number): void {
  const moving = heap[start]
  if (moving === undefined) return
  let hole = start
  for (;;) {
    let child = 2 * hole + 1
    let least = heap[child]
    if (least === undefined) break
    const right = heap[child + 1]
    if (right !== undefined && isBefore(right, least)) {
      least = right
      child++
    }
    if (!isBefore(least, moving)) break
    heap[hole] = least
    hole = child
  }
  heap[hole] = moving
}

export function createEventQueue(): EventQueue {
  let heap: SimulatedEvent[] = []
  return {
    push(event) {
      let hole = heap.length
      while (hole > 0) {
        const parentIndex = (hole - 1) >> 1
        const parent = heap[parentIndex]
        if (parent === undefined || !isBefore(event, parent)) break
        heap[hole] = parent
        hole = parentIndex
      }
      heap[hole] = event
    },
    pop() {
      const first = heap[0]
      const last = heap.pop()
      if (last !== undefined && heap.length > 0) {
        heap[0] = last
        siftDown(heap, 0)
      }
      return first
    },
    purge(isDead) {
      heap = heap.filter((event) => !isDead(event))
      for (let index = (heap.length >> 1) - 1; index >= 0; index--) siftDown(heap, index)
    },
    size: () => heap.length,
  }
}
