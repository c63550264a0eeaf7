/**
 * The worker: makes one attempt at the task that a message names, and commits its output. If the process dies or the attempt
 * throws, the queue delivers the message again.
 */
import { CancelledError, isHoldfastError, UnavailableError } from '../../../core/errors/errors.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { Handler } from '../../messaging/queue/handler.ts'
import { LocalSemaphore } from '../../messaging/topic/local-semaphore.ts'
import { reasonOf } from '../input/bad-record.ts'
import type { InputCounts } from '../input/input-counts.ts'
import { type AttemptRecord, createAttemptRecord } from './attempt-record.ts'
import type { ComputationDefinition } from './definition.ts'
import {
  type Completion,
  computationKeyOf,
  isFinal,
  scopeOfTask,
  type Task,
  type TaskTable,
  toFailure,
} from './task-table.ts'
import type { Attempt, ComputationProgram } from './types.ts'

type WorkerProgram<Work> = Pick<
  ComputationProgram<Work, InputCounts, unknown>,
  'perform' | 'discard' | 'takesOnlyQueries'
>

/**
 * The computation fails after this many attempts at a task. With the queue's backoff, they outlast an outage of about five
 * minutes.
 */
const attemptsMax = 16
const heartbeatEveryMs = 1_000
/** How long a task may block the event loop, which also serves the user's requests. */
const timeSliceMs = 20

/** Both queues share the `concurrency` of this process. */
export function consumeTasks<Work>(
  definition: ComputationDefinition,
  tasks: TaskTable,
  program: WorkerProgram<Work>,
): void {
  const { concurrency, ttlMs, timeoutMs } = definition
  if (concurrency === 0) return
  const handle = createTaskHandler(definition, tasks, program)
  const slots = new LocalSemaphore(concurrency)
  const handleInSlot: Handler<string> = async (key, delivery) => {
    await slots.acquire()
    try {
      delivery.signal.throwIfAborted()
      await handle(key, delivery)
    } finally {
      slots.release()
    }
  }
  // The task's record counts the attempts and fails the computation, so no message is dead-lettered.
  const options = { concurrency, ttlMs, holdMaxMs: timeoutMs, attemptsMax: 1_000_000 }
  tasks.queue.consume(handleInSlot, options)
  if (!program.takesOnlyQueries) tasks.pagedQueue().consume(handleInSlot, options)
}

function createTaskHandler<Work>(
  { node: { runtime }, schema, source, ttlMs }: ComputationDefinition,
  tasks: TaskTable,
  program: WorkerProgram<Work>,
): Handler<string> {
  const { clock, timers, disk } = runtime

  /** Sends heartbeats until the task no longer needs this attempt, or the signal aborts. */
  async function waitUntilSuperseded(
    task: Task,
    record: AttemptRecord,
    signal: AbortSignal,
  ): Promise<void> {
    for (;;) {
      await sleep(timers, heartbeatEveryMs, { signal, background: true }).catch(() => {})
      if (signal.aborted) return
      // The queue's consumer reports an outage of the engine.
      const current = await record.heartbeat().catch(() => task)
      if (current?.id !== task.id || current.end !== undefined) return
    }
  }

  async function perform(key: string, task: Task, attempt: Attempt): Promise<Completion<unknown>> {
    if (task.attempts > attemptsMax) {
      const reason = task.error ?? 'it may be crashing its process'
      return toFailure(
        new UnavailableError(`the task ${key} failed ${attemptsMax} times: ${reason}`),
      )
    }
    try {
      return { output: await program.perform(task.work as Work, attempt) }
    } catch (error) {
      if (isHoldfastError(error) && isFinal(error)) return toFailure(error)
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
    const jobKey = computationKeyOf(key)
    const attempt: Attempt = {
      ...record.handle,
      jobKey,
      signal,
      disk,
      schema,
      source: await source(),
      pause: createYielder(runtime, signal),
      outputsOf: (stage, count) => tasks.outputsOf(scopeOfTask(key), stage, count),
      readPage: (page) => tasks.readPage(jobKey, page),
    }
    const beganAtMs = clock.monotonicMs()
    const result = await perform(key, task, attempt)
    const end = { ...result, attemptId: attempt.id, tookMs: clock.monotonicMs() - beganAtMs }
    let triedCommit = false
    const current = await tasks.update(key, ({ id, attempts }) => {
      triedCommit ||= id === task.id
      return id === task.id ? { id, attempts, end } : undefined
    })
    // A commit whose response was lost may have succeeded, and its record may be deleted by now. Its files are then the
    // results.
    const mayHaveWon = current === undefined ? triedCommit : current.end?.attemptId === attempt.id
    if (!mayHaveWon) await program.discard?.(attempt)
  }

  return async (key, delivery) => {
    const task = await tasks.update(key, (open) => ({ ...open, attempts: open.attempts + 1 }))
    if (task === undefined || task.end !== undefined) return
    const stopping = new AbortController()
    const abort = (): void => stopping.abort(new CancelledError('the attempt was stopped'))
    delivery.signal.throwIfAborted()
    delivery.signal.addEventListener('abort', abort, { once: true })
    const record = createAttemptRecord(runtime, tasks, {
      key,
      task,
      ttlMs,
      signal: stopping.signal,
    })
    runtime.tasks.spawn('job attempt', () =>
      waitUntilSuperseded(task, record, stopping.signal).then(abort),
    )
    try {
      await performAndCommit(key, task, record, stopping.signal)
    } catch (error) {
      const current = await tasks.update(key, (open) => ({
        ...open,
        error: reasonOf(error),
        progress: undefined,
        failedAttempt: Math.max(task.attempts, open.failedAttempt ?? 0),
      }))
      if (current !== undefined && current.end === undefined) throw error
    } finally {
      abort()
    }
  }
}

/**
 * The returned function runs for every record, so it uses the cheaper wall clock; a clock jump costs one extra yield. While
 * records take microseconds, it reads the clock on every 16th call only.
 */
function createYielder({ clock, timers }: Runtime, signal: AbortSignal): Attempt['pause'] {
  let sinceMs = clock.wallMs()
  let lastMs = sinceMs
  /** How many readings in a row were at most a millisecond apart. */
  let quickReadings = 0
  /** The calls left until the clock is read again. */
  let unread = 0
  let yielding: Promise<void> | undefined
  return () => {
    if (unread === 0) return read()
    unread -= 1
    return undefined
  }

  function read(): Promise<void> | undefined {
    const nowMs = clock.wallMs()
    quickReadings = Math.abs(nowMs - lastMs) > 1 ? 0 : quickReadings + 1
    lastMs = nowMs
    unread = quickReadings > 64 ? 15 : 0
    if (Math.abs(nowMs - sinceMs) < timeSliceMs) return undefined
    yielding ??= new Promise<void>(timers.defer).then(() => {
      yielding = undefined
      signal.throwIfAborted()
      sinceMs = clock.wallMs()
    })
    return yielding
  }
}
