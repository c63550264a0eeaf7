/**
 * An index of keys by the dots of their versions. It makes the cost of anti-entropy follow the number of changes, not
 * the number of keys.
 */
import type { Dot, Vector } from './vector.ts'

export interface Change extends Dot {
  readonly key: string
}

export interface ChangeIndex {
  /** Later than all changes of its member so far. */
  add(change: Change): void
  /** @returns `undefined` if there are more than `countMax`. */
  keysSince(base: Vector, countMax: number): ReadonlySet<string> | undefined
}

export function changeIndex(size: number, isCurrent: (change: Change) => boolean): ChangeIndex {
  let byMember: Change[][] = []
  while (byMember.length < size) byMember.push([])
  /** Replaced versions are dropped each time the index has doubled. */
  let capacity = 8

  return {
    add(change) {
      byMember[change.member]?.push(change)
      capacity -= 1
      if (capacity > 0) return
      byMember = byMember.map((changes) => changes.filter(isCurrent))
      capacity = byMember.reduce((sum, { length }) => sum + length, 8)
    },
    keysSince(base, countMax) {
      const keys = new Set<string>()
      for (const changes of byMember) {
        for (let index = changes.length - 1; index >= 0; index -= 1) {
          const change = changes[index] as Change
          if (change.time <= (base[change.member] ?? 0)) break
          if (!isCurrent(change)) continue
          keys.add(change.key)
          if (keys.size > countMax) return undefined
        }
      }
      return keys
    },
  }
}
