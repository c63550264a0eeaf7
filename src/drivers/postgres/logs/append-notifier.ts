/**
 * Notifies readers of appended entries. That happens after the commit, because a notification inside would make all commits of the
 * database wait for each other.
 */
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { PostgresStatements } from '../client.ts'
import { pollPrefix } from '../connection/deferred-notifications.ts'
import { createWakeUpGuard } from '../connection/notification-sender.ts'

const NOTIFY = 'select pg_notify($1, $2)::text as told'
const REQUEST_POLLS = `select count(pg_notify(channel, '${pollPrefix}e'))::int from unnest($1::text::text[]) as channel`
/**
 * Each notification costs every group a read. A busy sender therefore pauses after announcing several entries, so that pages
 * get longer.
 */
const pauseMs = 5

/**
 * @param partitions the partition of each entry.
 * @returns a promise that the append must await, if any. It never rejects.
 */
export type NotifyAppended = (
  channel: string,
  partitions: readonly number[],
) => Promise<void> | undefined

export function createAppendNotifier(
  { query }: PostgresStatements,
  runtime: Pick<Runtime, 'clock' | 'timers'>,
): NotifyAppended {
  const guard = createWakeUpGuard<string>(runtime, (channels) => query(REQUEST_POLLS, [channels]))
  /** The partitions that wait for the end of their channel's pause. */
  const paused = new Map<string, Set<number>>()
  const notify = (channel: string, partitions: readonly number[]): Promise<unknown> =>
    query(NOTIFY, [channel, `e ${[...new Set(partitions)].join()}`]).catch(() => {}) // readers poll, too

  function notifySoon(channel: string, partitions: readonly number[]): void {
    const waiting = paused.get(channel)
    if (waiting !== undefined) {
      for (const partition of partitions) waiting.add(partition)
      return
    }
    const sending = notify(channel, partitions)
    if (partitions.length === 1) return
    const pending = new Set<number>()
    paused.set(channel, pending)
    function resume(): void {
      paused.delete(channel)
      if (pending.size > 0) notifySoon(channel, [...pending])
    }
    void sending.then(() => runtime.timers.schedule(pauseMs, resume, { background: true }))
  }

  return (channel, partitions) =>
    guard.wake([channel], {
      atOnce: () => notify(channel, partitions),
      inBackground: () => notifySoon(channel, partitions),
    })
}
