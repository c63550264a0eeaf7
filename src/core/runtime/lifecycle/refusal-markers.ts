/**
 * Keeps a participant's refusal durable although a refusal rolls its transaction back. The participant reports the markers
 * that it wrote, and the driver writes them again in a new transaction before the caller gets the refusal.
 */
import { processWide } from '../modules/process-wide.ts'

/** Each method returns a promise if `tx` is asynchronous. */
export interface RefusalMarker {
  /** Writes the marker in another transaction. Throws if a duplicate request was applied in between. */
  write(tx: object): unknown
  /** Whether this transaction sees the marker. It only reads. */
  isIn(tx: object): boolean | Promise<boolean>
}

export interface RefusalWatch {
  /** The markers that were written in the transaction. */
  readonly markers: readonly RefusalMarker[]
  /**
   * Call this before the rollback. A participant may have been given a wrapper, such as a query builder, that cannot be traced
   * to the transaction. This adds those markers of unknown handles that the transaction sees. It never fails.
   */
  claim(tx: object): Promise<void>
  /** As `claim`, for a synchronous transaction. */
  claimNow(tx: object): void
  end(): void
}

interface WatchState {
  readonly markers: RefusalMarker[]
  /** Markers written meanwhile through handles that no driver watches. */
  readonly candidates: RefusalMarker[]
}

/** Each costs a statement if the transaction ends in a refusal. The newest are kept. */
const candidatesMax = 64

const shared = processWide('refusalWatches', () => ({
  byTransaction: new WeakMap<object, WatchState>(),
  open: new Set<WatchState>(),
}))

/** Whether Holdfast has opened this transaction, and its work is running. */
export const isWatched = (tx: unknown): boolean => shared.byTransaction.has(tx as object)

/** For participants: reports a marker that was written in the transaction of these handles. */
export function trackRefusalMarker(handles: readonly object[], marker: RefusalMarker): void {
  const state = handles.map((handle) => shared.byTransaction.get(handle)).find(Boolean)
  if (state !== undefined) return void state.markers.push(marker)
  for (const { candidates } of shared.open) {
    if (candidates.unshift(marker) > candidatesMax) candidates.pop()
  }
}

/** For drivers: collects the markers that are written through any of the handles of one transaction, until `end`. */
export function watchRefusals(...handles: readonly object[]): RefusalWatch {
  const state: WatchState = { markers: [], candidates: [] }
  const { markers, candidates } = state
  for (const handle of handles) shared.byTransaction.set(handle, state)
  shared.open.add(state)
  // A failure means that this database has no such table, or that the transaction has failed and lost its markers anyway.
  return {
    markers,
    async claim(tx) {
      try {
        for (const marker of candidates.splice(0))
          if (await marker.isIn(tx)) markers.unshift(marker)
      } catch {} // see above
    },
    claimNow(tx) {
      try {
        for (const marker of candidates.splice(0))
          if (marker.isIn(tx) === true) markers.unshift(marker)
      } catch {} // see above
    },
    end() {
      for (const handle of handles) shared.byTransaction.delete(handle)
      shared.open.delete(state)
    },
  }
}
