/**
 * A running attempt writes its progress into the task's record, along with a claim on any effect that must not be repeated.
 * Two attempts can run at once, because a new coordinator resends every open task. A claim therefore has a heartbeat, and the
 * second attempt waits until it stops.
 */
import { CancelledError } from '../../../core/errors/errors.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { TaskProgress } from './computation-status.ts'
import type { Task, TaskTable } from './task-table.ts'
import type { Attempt } from './types.ts'

export interface AttemptRecord {
  readonly handle: Pick<Attempt, 'id' | 'report' | 'claim' | 'release'>
  /** Stores the progress and the heartbeat, if there are any. @returns the task as it is now. */
  heartbeat(): Promise<Task | undefined>
}

interface AttemptOptions {
  readonly key: string
  readonly task: Task
  readonly ttlMs: number
  readonly signal: AbortSignal
}

const pollEveryMs = 500
/** Heartbeats are a second apart, and `ttlMs` can be as short. */
const silenceMinMs = 5_000

export function createAttemptRecord(
  { clock, random, timers }: Runtime,
  tasks: TaskTable,
  { key, task, ttlMs, signal }: AttemptOptions,
): AttemptRecord {
  const id = random.id('job-attempt')
  let unsaved: TaskProgress | undefined
  let hasClaim = false
  let isRepeat = false
  const isOwn = (open: Task): boolean => open.claim?.attemptId === id

  async function claim(): Promise<boolean> {
    let lastClaim = ''
    let lastBeatAtMs = clock.monotonicMs()
    for (;;) {
      signal.throwIfAborted()
      const isSilent = clock.monotonicMs() - lastBeatAtMs > Math.max(ttlMs, silenceMinMs)
      const current = await tasks.update(key, (open) => {
        if (open.id !== task.id || isOwn(open)) return undefined
        if (open.claim && !(isSilent && JSON.stringify(open.claim) === lastClaim)) return undefined
        isRepeat = open.claim !== undefined
        return { ...open, claim: { attemptId: id, beats: 0 } }
      })
      if (current?.id !== task.id || current.end !== undefined)
        throw new CancelledError('the task has ended')
      hasClaim = isOwn(current)
      if (hasClaim) return isRepeat
      if (JSON.stringify(current.claim) !== lastClaim) lastBeatAtMs = clock.monotonicMs()
      lastClaim = JSON.stringify(current.claim)
      await sleep(timers, pollEveryMs, { signal })
    }
  }

  return {
    handle: {
      id,
      report(progress) {
        unsaved = progress
      },
      claim,
      async release() {
        // The claim also stands for the earlier attempt, whose outcome stays unknown.
        if (isRepeat) return
        await tasks.update(key, (open) => (isOwn(open) ? { ...open, claim: undefined } : undefined))
      },
    },
    heartbeat() {
      const progress = unsaved
      unsaved = undefined
      if (!hasClaim && progress === undefined) return tasks.get(key)
      return tasks.update(key, (open) => {
        if (open.id !== task.id) return undefined
        const beats = (open.claim?.beats ?? 0) + 1
        const claim = isOwn(open) ? { attemptId: id, beats } : open.claim
        return { ...open, claim, progress: progress ?? open.progress }
      })
    },
  }
}
