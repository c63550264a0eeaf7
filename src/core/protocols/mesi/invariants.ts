/**
 * The two invariants of cache coherence, over the views of all caches: single writer or multiple readers, and data value.
 */
import type { MesiCacheView } from './cache.ts'

/**
 * @param caches each with the reading of its own clock.
 * @param written the value of the last write of a key that was answered. Values are compared by identity.
 * @returns a sentence that says what is violated.
 */
export function findIncoherence<Value>(
  caches: readonly { readonly nowMs: number; readonly view: MesiCacheView<Value> }[],
  written: (key: string) => Value | undefined,
): string | undefined {
  const states = new Map<string, string>()
  for (const { nowMs, view } of caches) {
    for (const { key, state, value } of nowMs < view.leasedUntilMs ? view.lines : []) {
      if (state === 'I') continue
      const other = states.get(key)
      if (other !== undefined && (other !== 'S' || state !== 'S')) {
        return `single writer: ${key} is ${other} in one cache and ${state} in another`
      }
      if (value !== undefined && value !== written(key)) {
        return `data value: ${key} can be read as ${value} after ${written(key)} was written`
      }
      states.set(key, state)
    }
  }
  return undefined
}
