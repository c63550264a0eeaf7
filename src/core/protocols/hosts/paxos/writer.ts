/**
 * Group commit: writes that arrive while the disk is busy are stored together, in order, with one sync.
 */
import type { PaxosWrite } from '../../paxos/types.ts'
import type { PaxosStorage } from './storage.ts'

export interface Writer {
  add(write: PaxosWrite): void
}

/**
 * @param onDurable Receives the last durable ticket.
 * @param onError Called once, after which the writer stops.
 */
export function writer(
  storage: PaxosStorage,
  spawn: (work: () => Promise<void>) => void,
  onDurable: (writeSequence: number) => void,
  onError: (error: unknown) => void,
): Writer {
  let waiting: PaxosWrite[] = []
  let isBusy = false

  async function drain(): Promise<void> {
    while (waiting.length > 0) {
      const batch = waiting
      waiting = []
      try {
        await storage.write(batch)
      } catch (error) {
        onError(error)
        return
      }
      onDurable(batch.at(-1)?.ticket ?? 0)
    }
    isBusy = false
  }

  return {
    add(write) {
      waiting.push(write)
      if (isBusy) return
      isBusy = true
      spawn(drain)
    },
  }
}
