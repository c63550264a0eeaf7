/**
 * The snapshot section `pools/<engine>`: how full the user's connection pool is. postgres.js keeps no such counts.
 */
import type { Observer } from '../../core/observability/observer.ts'

/** Read from a client's fields, which another version may not have. */
type PoolCounts = Readonly<Record<'open' | 'idle' | 'waiting' | 'connectionsMax', number>>

/** @returns a function that removes the section. */
export function publishPool(
  observer: Observer,
  engine: string,
  read: () => PoolCounts,
): () => void {
  if (!Object.values(read()).every(Number.isFinite)) return () => {}
  return observer.snapshot(`pools/${engine}`, () => {
    const { open, ...counts } = read()
    return { busy: open - counts.idle, ...counts }
  })
}
