/**
 * Keeps a participant's refusal durable although a refusal rolls its transaction back. The participant says which notes it
 * wrote, and the driver writes them again, alone, before the caller gets the refusal.
 */
import { isRefusal, type Refusal } from '../../errors.ts'
import { processWide } from '../modules/process-wide.ts'

/** Writes the note in another transaction. Throws if a duplicate request was applied in between. */
export type RefusalNote = (tx: object) => unknown

export interface RefusalWatch {
  /** The notes that were written in the transaction. */
  readonly notes: readonly RefusalNote[]
  /** Whether this result of the work rolls the transaction back. */
  rollsBack(result: unknown): boolean
  end(): void
}

const shared = processWide('refusalNotes', () => ({
  byTransaction: new WeakMap<object, RefusalNote[]>(),
  /** Refusals that were noted through a handle that no driver watches, each with its value of `count`. */
  unwatched: new WeakMap<object, number>(),
  count: 0,
}))

/** For participants: the note of `refusal` was written on `tx`. */
export function refusalNoted(tx: object, refusal: Refusal, note: RefusalNote): void {
  const notes = shared.byTransaction.get(tx)
  if (notes === undefined) shared.unwatched.set(refusal, ++shared.count)
  else notes.push(note)
}

/** For drivers: collects the notes that are written through any of the handles of one transaction, until `end`. */
export function watchRefusals(...handles: readonly object[]): RefusalWatch {
  const notes: RefusalNote[] = []
  const countBefore = shared.count
  for (const handle of handles) shared.byTransaction.set(handle, notes)
  return {
    notes,
    // A note written through a wrapper of `tx`, such as a query builder, cannot be written again. Only a commit keeps it.
    rollsBack: (result) => isRefusal(result) && (shared.unwatched.get(result) ?? 0) <= countBefore,
    end() {
      for (const handle of handles) shared.byTransaction.delete(handle)
    },
  }
}
