/**
 * Shares a consumer's read-ahead among its partitions. Each holds at most one page, and they take turns if there is no room for
 * all of them.
 */
import type { PageAdmission, StoredEntry } from '../../../core/ports/log-store.ts'
import { type ReadAhead, sizeOfMessages } from '../../../core/primitives/calls/read-ahead.ts'

/** The memory of one partition. */
export interface PageBuffer extends PageAdmission {
  /** Replaces the reservation by the size of the page that was read. */
  hold(entries: readonly StoredEntry[]): void
  /** Lets another partition read while this one needs no handler. */
  standAside(waiting: Promise<void>): Promise<void>
}

export const pageSize: number = 256 * 1024
/** For a handler that would be idle, although there is no room. */
const smallPageSize = 16 * 1024

/** @returns a function that creates the buffer of a partition. */
export function createPageBuffers(
  readAhead: ReadAhead,
  concurrency: number,
): (revoked: AbortSignal) => PageBuffer {
  /** In the order of arrival. Each waits for a page of this consumer, so only those need to wake it. */
  const waiters = new Set<(size: number) => void>()
  let pages = 0
  let standingAside = 0

  /** @returns 0 if no further page may be read now. */
  function nextPageSize(): number {
    if (readAhead.room() >= pageSize) return pageSize
    const busy = readAhead.isOverdrawn() ? pages : pages - standingAside
    return busy < concurrency ? smallPageSize : 0
  }

  function admitWaiters(): void {
    for (const admit of waiters) {
      const size = nextPageSize()
      if (size === 0) return
      admit(size)
    }
  }

  return (revoked) => {
    let held = 0
    let endWait: ((size: number) => void) | undefined
    revoked.addEventListener('abort', () => endWait?.(0), { once: true })

    function resize(size: number): number {
      pages += Math.sign(size) - Math.sign(held)
      readAhead.add(size - held)
      held = size
      return size
    }
    function release(): void {
      resize(0)
      admitWaiters()
    }
    const wait = (): Promise<number> =>
      new Promise((resolve) => {
        function admit(size: number): void {
          waiters.delete(admit)
          endWait = undefined
          resolve(resize(size))
        }
        endWait = admit
        waiters.add(admit)
      })

    return {
      reserve() {
        // A page that could not be decrypted is still counted.
        if (held > 0) release()
        if (revoked.aborted) return 0
        const size = waiters.size === 0 ? nextPageSize() : 0
        return size > 0 ? resize(size) : wait()
      },
      release,
      hold(entries) {
        resize(sizeOfMessages(entries))
        admitWaiters()
      },
      async standAside(waiting) {
        standingAside += 1
        admitWaiters()
        await waiting
        standingAside -= 1
      },
    }
  }
}
