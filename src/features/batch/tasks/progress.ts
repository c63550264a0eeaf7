/**
 * Formats the progress of a computation for a terminal and for `find`.
 */
import type { DurableView } from '../../../core/ports/durable.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { StageProgress, TaskProgress } from './computation-status.ts'
import type { Completion } from './task-table.ts'

const everyMs = 1_000

/**
 * Writes a line whenever the progress changes, until the returned function is called. A fast computation writes nothing.
 * @param write runs in the caller's async context, and must not throw.
 */
export function showProgress(
  { timers }: Runtime,
  read: () => Promise<StageProgress | undefined>,
  write: (text: string) => void,
): () => void {
  const stopping = new AbortController()
  const { signal } = stopping
  async function follow(): Promise<void> {
    let last = ''
    while (!signal.aborted) {
      const progress = await sleep(timers, everyMs, { signal })
        .then(read)
        .catch(() => undefined)
      const text = progress === undefined ? last : formatStage(progress)
      if (text !== last && !signal.aborted) write(text)
      last = text
    }
  }
  void follow()
  return () => stopping.abort()
}

function formatStage(progress: StageProgress): string {
  const { stage, done, tasks, running, repeated, error } = progress
  const parts = [
    stage,
    formatTask(progress) || `${done} of ${tasks} tasks done, ${running} running`,
  ]
  if (repeated > 0) parts.push(`${repeated} repeated`)
  if (error !== undefined) parts.push(`last failure: ${error}`)
  return parts.join(', ')
}

function formatTask({ percent, rows }: TaskProgress = {}): string {
  const parts = percent === undefined ? [] : [`${percent}% done`]
  if (rows) parts.push(`${rows} rows`)
  return parts.join(', ')
}

/** Describes the latest stage as a step. */
export function toStep(
  progress: StageProgress | undefined,
  result: Completion<unknown> | undefined,
): DurableView<unknown>['steps'][number] {
  const { stage = 'start', done = 0, tasks = 0, running = 0, repeated = 0, error } = progress ?? {}
  const step = { name: stage, attempts: done + running + repeated }
  const status = formatTask(progress) || `${done} of ${tasks} tasks done`
  if (result === undefined) return { ...step, status, ...(error && { error }) }
  if ('output' in result) return { ...step, status: 'done' }
  return { ...step, status: 'failed', error: result.failure.message }
}
