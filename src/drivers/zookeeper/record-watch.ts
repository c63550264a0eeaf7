/** Notifies the watchers of a record space through a dedicated znode. */
import type { Runtime } from '../../core/runtime/runtime.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import type { ZookeeperSessions } from './sessions.ts'

const retryMs = 500

/** @returns A function that stops the watch. `wake` is not called after that. */
export function recordWatch(
  sessions: ZookeeperSessions,
  { tasks, timers }: Pick<Runtime, 'tasks' | 'timers'>,
  path: string,
  wake: () => void,
): () => void {
  const stopped = new AbortController()
  const { signal } = stopped
  const outage = sessions.outages('the watch of records in ZooKeeper')
  let seen: bigint | undefined

  const changed = (): void => {
    if (!signal.aborted) tasks.spawn('zookeeper-record-watch', arm)
  }
  /** Watches fire once and must be set again. The zxid reveals any write in between. */
  async function arm(): Promise<void> {
    while (!signal.aborted) {
      try {
        const stat = await sessions.main().exists(path, changed)
        outage.recovered()
        const hasChanged = seen !== (stat?.modified ?? 0n)
        seen = stat?.modified ?? 0n
        if (hasChanged && !signal.aborted) wake()
        return
      } catch (error) {
        if ((error as { code?: string }).code === 'closed') return
        if (!signal.aborted) outage.failed(error)
        await sleep(timers, retryMs, { signal, background: true }).catch(() => {})
      }
    }
  }
  tasks.spawn('zookeeper-record-watch', arm)
  return () => stopped.abort()
}
