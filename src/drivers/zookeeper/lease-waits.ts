/** Waits for a lease by watching the znode that must be deleted first. */
import type { PlaceInLine } from '../../core/ports/lease-store.ts'
import type { Attempt } from './attempts.ts'
import type { LeaseLayout, QueueEntry } from './wait-queue.ts'

/**
 * @param predecessor The znode to watch. Without it, any change of the queue wakes the waiter.
 * @returns `false` if the queue has already changed.
 */
export async function startWaiting(
  { parseQueue }: LeaseLayout,
  attempt: Attempt,
  line: PlaceInLine,
  folder: string,
  entries: readonly QueueEntry[],
  predecessor: string | undefined,
): Promise<boolean> {
  const what = predecessor ?? entries.map(({ name }) => name).join()
  if (attempt.waits?.what === what) {
    attempt.waits.line = line
    return true
  }
  const waits = { line, what }
  attempt.waits = waits
  const onChange = (): void => {
    if (attempt.waits !== waits) return
    attempt.waits = undefined
    waits.line.wake()
  }
  const { client } = attempt.session
  if (predecessor !== undefined) {
    if (await client.get(`${folder}/${predecessor}`, onChange)) return true
  } else {
    const current = parseQueue((await client.children(folder, onChange)) ?? [])
    if (current.map(({ name }) => name).join() === what) return true
  }
  if (attempt.waits === waits) attempt.waits = undefined
  return false
}
