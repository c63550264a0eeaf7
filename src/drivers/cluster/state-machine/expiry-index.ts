/**
 * An index of expiry or due times, ordered by time and then by name. Each name appears at most once, so renewals do not grow
 * the index.
 */
import { type OrderedMap, orderedMap } from './ordered-map.ts'

export interface ExpiryIndex {
  /** Moves the name to this time; `undefined` takes it out. Whole milliseconds, 0 or more. */
  put(name: string, atMs: number | undefined): void
  /** The earliest time. */
  firstMs(): number | undefined
  /** Names whose time has come, earliest first, ties by name. The index must not change meanwhile. */
  until(nowMs: number): IterableIterator<string>
  /** The earliest time after this one. */
  nextAfter(nowMs: number): number | undefined
  clear(): void
}

interface Expiry {
  readonly name: string
  readonly atMs: number
}

export function createExpiryIndex(): ExpiryIndex {
  const byTime: OrderedMap<Expiry> = orderedMap()
  const timeOf = new Map<string, number>()

  return {
    put(name, atMs) {
      const before = timeOf.get(name)
      if (before === atMs) return
      if (before !== undefined) byTime.delete(toSortKey(before) + name)
      if (atMs === undefined) {
        timeOf.delete(name)
        return
      }
      timeOf.set(name, atMs)
      byTime.set(toSortKey(atMs) + name, { name, atMs })
    },
    firstMs: () => byTime.first()?.[1].atMs,
    *until(nowMs) {
      for (const [, { name, atMs }] of byTime.from('')) {
        if (atMs > nowMs) return
        yield name
      }
    },
    nextAfter(nowMs) {
      for (const [, { atMs }] of byTime.from(toSortKey(Math.floor(nowMs) + 1))) return atMs
      return undefined
    },
    clear() {
      byTime.clear()
      timeOf.clear()
    },
  }
}

/** Pads the number, so that string order equals numeric order. */
function toSortKey(atMs: number): string {
  return String(Math.ceil(atMs)).padStart(16, '0')
}
