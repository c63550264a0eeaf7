/** Waits for a lease by watching the znode that must be deleted first. */
import type { PlaceInLine } from '../../ports/lease-store.ts'
import type { Attempt } from './attempts.ts'
import { type Entry, lineOf } from './line.ts'

/**
 * @param predecessor The znode to watch. Without it, any change of the queue wakes the waiter.
 * @returns `false` if the queue has already changed.
 */
export async function isWaiting(
  attempt: Attempt,
  line: PlaceInLine,
  folder: string,
  entries: readonly Entry[],
  before: string | undefined,
): Promise<boolean> {
  const what = before ?? entries.map(({ name }) => name).join()
  if (attempt.waits?.what === what) {
    attempt.waits.line = line
    return true
  }
  const waits = { line, what }
  attempt.waits = waits
  const changed = (): void => {
    if (attempt.waits !== waits) return
    attempt.waits = undefined
    waits.line.wake()
  }
  const { client } = attempt.session
  if (before !== undefined) {
    if (await client.get(`${folder}/${before}`, changed)) return true
  } else {
    const present = lineOf((await client.children(folder, changed)) ?? [])
    if (present.map(({ name }) => name).join() === what) return true
  }
  if (attempt.waits === waits) attempt.waits = undefined
  return false
}
