/**
 * Keeps one process's writes to a key in the order of the calls. Requests on different connections of a pool can overtake each
 * other, so a write waits until the one before it has settled.
 */

/** Runs `write` in its caller's async context, at once if no earlier write of the key is pending. Call it before any `await`. */
export type KeyOrder = <Result>(key: string, write: () => Promise<Result>) => Promise<Result>

export interface InspectableKeyOrder extends KeyOrder {
  /** Whether a write of this key would wait. */
  isPending(key: string): boolean
}

export function orderByKey(): InspectableKeyOrder {
  const lastWrites = new Map<string, Promise<void>>()
  const inOrder: KeyOrder = (key, write) => {
    const written = lastWrites.get(key)?.then(write) ?? write()
    const forget = (): void => {
      if (lastWrites.get(key) === settled) lastWrites.delete(key)
    }
    const settled = written.then(forget, forget)
    lastWrites.set(key, settled)
    return written
  }
  return Object.assign(inOrder, { isPending: (key: string) => lastWrites.has(key) })
}
