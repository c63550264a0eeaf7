/**
 * Extra connections for urgent statements, for when blocked statements hold all others. Each kind of statement gets at
 * most one, so blocked acknowledgements of a queue cannot keep a lock from being renewed.
 */

/** How long an urgent statement waits for an ordinary connection first. A node that is merely busy opens none. */
export const overflowAfterMs = 200
export const overflowSlotsMax = 3

export interface OverflowSlots {
  isFree(kind: string): boolean
  /** @returns a function that frees the slot. */
  take(kind: string): () => void
}

export function overflowSlots(): OverflowSlots {
  const taken = new Set<string>()
  return {
    isFree: (kind) => taken.size < overflowSlotsMax && !taken.has(kind),
    take(kind) {
      taken.add(kind)
      return () => void taken.delete(kind)
    },
  }
}
