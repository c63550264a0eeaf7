/**
 * Schedules one stage. It enqueues the tasks, accepts their outputs in order, and sends a second copy of each straggler
 * (speculative execution). Its state can be rebuilt from the task table.
 */
import { withStoreRetries } from '../../../core/primitives/decision/conditional-write.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { StageProgress } from './computation-status.ts'
import { type Task, type TaskTable, taskKey, unwrapOutput } from './task-table.ts'

export interface Stage {
  readonly scope: string
  readonly queue: TaskTable['queue']
  readonly name: string
  readonly works: readonly unknown[]
  readonly signal: AbortSignal
  accept(output: unknown, index: number): void
  /** Called after each poll of the tasks. An exception ends the stage. */
  onProgress(progress: StageProgress): Promise<void>
  onStragglerCopied(index: number): void
}

interface Slot {
  readonly index: number
  readonly key: string
  task?: Task | undefined
  /** Messages that this coordinator has sent. It cannot know those of an earlier one, so it sends its own. */
  sent: number
  runningSinceMs?: number
}

/**
 * The most tasks that are enqueued and not yet accepted. It bounds the coordinator's memory and the parallelism of a
 * computation.
 */
const windowMax = 128
const pollEveryMs = 500
const lossCheckEveryMs = 30_000
/** A straggler has run for twice the median of the finished tasks, and at least this long. */
const stragglerMinMs = 1_000

export async function runStage(runtime: Runtime, tasks: TaskTable, stage: Stage): Promise<void> {
  const { clock, timers } = runtime
  const { scope, queue, name, works, signal } = stage
  /** The tasks from index `accepted` on, in order. One that has ended stays until all before it have. */
  const window: Slot[] = []
  const durationsMs: number[] = []
  let accepted = 0
  /** The attempts beyond the first of each task, for the progress. */
  let repeated = 0
  let lossCheckedAtMs = clock.monotonicMs()
  const unfinished = (): Slot[] => window.filter(({ task }) => task?.end === undefined)

  async function poll(slot: Slot): Promise<void> {
    const task = await tasks.get(slot.key)
    repeated += Math.max(0, (task?.attempts ?? 0) - (slot.task?.attempts || 1))
    slot.task = task
    if (task === undefined) {
      await tasks.create(slot.key, works[slot.index])
      slot.sent = 0
    } else if (task.end !== undefined) durationsMs.push(task.end.tookMs)
    else if (task.attempts > 0) slot.runningSinceMs ??= clock.monotonicMs()
  }

  /** Returns none while tasks are still queued, because no worker is idle then. */
  function findStragglers(open: readonly Slot[]): Slot[] {
    if (open.some(({ runningSinceMs }) => runningSinceMs === undefined)) return []
    const medianMs = durationsMs.sort((one, other) => one - other)[durationsMs.length >> 1]
    if (medianMs === undefined) return []
    const beforeMs = clock.monotonicMs() - Math.max(stragglerMinMs, 2 * medianMs)
    return open.filter(({ sent, runningSinceMs = 0 }) => sent === 1 && runningSinceMs < beforeMs)
  }

  /** An engine can forget messages at a failover. Then tasks wait while the queue is empty. */
  async function areMessagesLost(): Promise<boolean> {
    if (clock.monotonicMs() < lossCheckedAtMs + lossCheckEveryMs) return false
    lossCheckedAtMs = clock.monotonicMs()
    const { waiting, inFlight } = await withStoreRetries(runtime, queue.stats)
    return waiting + inFlight === 0
  }

  async function enqueue(open: readonly Slot[]): Promise<void> {
    if (await areMessagesLost()) {
      // Skip tasks that may be running, because RabbitMQ counts only what is in flight in this process.
      for (const slot of open) {
        if (slot.task?.attempts === (slot.task?.failedAttempt ?? 0)) slot.sent = 0
      }
    }
    const late = findStragglers(open)
    const slots = [...open.filter(({ sent }) => sent === 0), ...late]
    if (slots.length === 0) return
    await withStoreRetries(runtime, () => queue.sendAll(slots.map(({ key }) => ({ payload: key }))))
    for (const slot of slots) slot.sent += 1
    for (const { index } of late) stage.onStragglerCopied(index)
  }

  const wake = notifier(timers)
  const unwatch = await tasks.watch(wake.notify)
  try {
    while (accepted < works.length) {
      signal.throwIfAborted()
      wake.clear()
      const end = Math.min(works.length, accepted + windowMax)
      for (let index = accepted + window.length; index < end; index++) {
        window.push({ index, key: taskKey(scope, name, index), sent: 0 })
      }
      await Promise.all(unfinished().map(poll))
      for (; window[0]?.task?.end !== undefined; window.shift()) {
        stage.accept(unwrapOutput(window[0].task.end), accepted++)
      }
      const open = unfinished()
      await enqueue(open)
      await stage.onProgress({
        stage: name,
        tasks: works.length,
        done: durationsMs.length,
        repeated,
        ...open[0]?.task?.progress,
        running: open.filter(({ task }) => task?.attempts).length,
        error: open.find(({ task }) => task?.error)?.task?.error,
      })
      if (open.length === 0) continue
      // A poll reads every open task, so this pause keeps a computation below 250 reads a second.
      await sleep(timers, 4 * open.length, { signal })
      await wake.wait({ timeoutMs: pollEveryMs, signal })
    }
  } finally {
    unwatch()
  }
}
