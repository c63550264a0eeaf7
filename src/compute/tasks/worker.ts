/**
 * The worker: makes one attempt at the task that a message names, and commits its output. If the process dies or the attempt
 * throws, the queue delivers the message again.
 */
import { CancelledError, isHoldfastError, UnavailableError } from '../../errors.ts'
import type { Handler } from '../../messaging/queue/handler.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { sleep } from '../../runtime/sleep.ts'
import { reasonOf } from '../input/bad-record.ts'
import type { InputCounts } from '../input/input-counts.ts'
import { type AttemptRecord, attemptRecord } from './attempt-record.ts'
import type { Attempt, JobProgram } from './contract.ts'
import type { JobDefinition } from './definition.ts'
import { type Ending, failed, isFinal, jobKeyOf, type Task, type TaskTable } from './task-table.ts'

/**
 * The computation fails after this many attempts at a task. With the queue's backoff, they outlast an outage of about five
 * minutes.
 */
const attemptsMax = 16
const lookEveryMs = 1_000
/** How long a task may block the event loop, which also serves the user's requests. */
const turnMs = 20

export function taskHandler<Work>(
  { node: { runtime }, schema, source, ttlMs }: JobDefinition,
  tasks: TaskTable,
  program: Pick<JobProgram<Work, InputCounts, unknown>, 'perform' | 'discard'>,
): Handler<string> {
  const { clock, timers, disk } = runtime

  /** Sends heartbeats until the task no longer needs this attempt, or the signal aborts. */
  async function superseded(task: Task, record: AttemptRecord, signal: AbortSignal): Promise<void> {
    for (;;) {
      await sleep(timers, lookEveryMs, { signal, background: true }).catch(() => {})
      if (signal.aborted) return
      // The queue's consumer reports an outage of the engine.
      const now = await record.beat().catch(() => task)
      if (now?.id !== task.id || now.end !== undefined) return
    }
  }

  async function perform(key: string, task: Task, attempt: Attempt): Promise<Ending<unknown>> {
    if (task.attempts > attemptsMax) {
      const why = task.error ?? 'it may be crashing its process'
      return failed(new UnavailableError(`the task ${key} failed ${attemptsMax} times: ${why}`))
    }
    try {
      return { output: await program.perform(task.work as Work, attempt) }
    } catch (error) {
      if (isHoldfastError(error) && isFinal(error)) return failed(error)
      await program.discard?.(attempt).catch(() => {}) // The final cleanup tries again.
      throw error
    }
  }

  async function performAndCommit(
    key: string,
    task: Task,
    record: AttemptRecord,
    signal: AbortSignal,
  ): Promise<void> {
    const jobKey = jobKeyOf(key)
    const attempt: Attempt = {
      ...record.handle,
      jobKey,
      signal,
      disk,
      schema,
      source: await source(),
      pause: pauses(runtime, signal),
      outputsOf: (stage, count) => tasks.outputsOf(jobKey, stage, count),
    }
    const beganAtMs = clock.monotonicMs()
    const ending = await perform(key, task, attempt)
    const end = { ...ending, attemptId: attempt.id, tookMs: clock.monotonicMs() - beganAtMs }
    let wasOffered = false
    const now = await tasks.update(key, ({ id, attempts }) => {
      wasOffered ||= id === task.id
      return id === task.id ? { id, attempts, end } : undefined
    })
    // A commit whose response was lost may have succeeded, and its record may be deleted by now. Its files are then the
    // results.
    const mayHaveWon = now === undefined ? wasOffered : now.end?.attemptId === attempt.id
    if (!mayHaveWon) await program.discard?.(attempt)
  }

  return async (key, delivery) => {
    const task = await tasks.update(key, (open) => ({ ...open, attempts: open.attempts + 1 }))
    if (task === undefined || task.end !== undefined) return
    const over = new AbortController()
    const abort = (): void => over.abort(new CancelledError('the attempt was stopped'))
    delivery.signal.throwIfAborted()
    delivery.signal.addEventListener('abort', abort, { once: true })
    const record = attemptRecord(runtime, tasks, { key, task, ttlMs, signal: over.signal })
    runtime.tasks.spawn('job attempt', () => superseded(task, record, over.signal).then(abort))
    try {
      await performAndCommit(key, task, record, over.signal)
    } catch (error) {
      const now = await tasks.update(key, (open) => ({
        ...open,
        error: reasonOf(error),
        progress: undefined,
        failedAttempt: Math.max(task.attempts, open.failedAttempt ?? 0),
      }))
      if (now !== undefined && now.end === undefined) throw error
    } finally {
      abort()
    }
  }
}

/**
 * The returned function runs for every record, so it uses the cheaper wall clock; a clock jump costs one extra yield. While
 * records take microseconds, it reads the clock on every 16th call only.
 */
function pauses({ clock, timers }: Runtime, signal: AbortSignal): Attempt['pause'] {
  let sinceMs = clock.wallMs()
  let lastMs = sinceMs
  let quickReadings = 0
  let unread = 0
  let turn: Promise<void> | undefined
  return () => (unread-- > 0 ? undefined : read())

  function read(): Promise<void> | undefined {
    const nowMs = clock.wallMs()
    quickReadings = Math.abs(nowMs - lastMs) > 1 ? 0 : quickReadings + 1
    lastMs = nowMs
    unread = quickReadings > 64 ? 15 : 0
    if (Math.abs(nowMs - sinceMs) < turnMs) return undefined
    turn ??= new Promise<void>(timers.defer).then(() => {
      turn = undefined
      signal.throwIfAborted()
      sinceMs = clock.wallMs()
    })
    return turn
  }
}
