/**
 * Formats the progress of a computation for a terminal and for `find`.
 */
import type { DurableView } from '../../ports/durable.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { sleep } from '../../runtime/sleep.ts'
import type { StageProgress, TaskProgress } from './published-job.ts'
import type { Ending } from './task-table.ts'

const everyMs = 1_000

/** Writes a line whenever the progress changes, until the returned function is called. A fast computation writes nothing. */
export function showProgress(
  { timers, tasks }: Runtime,
  look: () => Promise<StageProgress | undefined>,
  write: (text: string) => void,
): () => void {
  const over = new AbortController()
  const { signal } = over
  tasks.spawn('job progress', async () => {
    let last = ''
    while (!signal.aborted) {
      const progress = await sleep(timers, everyMs, { signal })
        .then(look)
        .catch(() => undefined)
      const text = progress === undefined ? last : sentenceOf(progress)
      if (text !== last && !signal.aborted) write(text)
      last = text
    }
  })
  return () => over.abort()
}

function sentenceOf(progress: StageProgress): string {
  const { stage, done, tasks, running, repeated, error } = progress
  const parts = [stage, reportOf(progress) || `${done} of ${tasks} tasks done, ${running} running`]
  if (repeated > 0) parts.push(`${repeated} repeated`)
  if (error !== undefined) parts.push(`last failure: ${error}`)
  return parts.join(', ')
}

function reportOf({ percent, rows }: TaskProgress = {}): string {
  const parts = percent === undefined ? [] : [`${percent}% done`]
  if (rows) parts.push(`${rows} rows`)
  return parts.join(', ')
}

/** Describes the latest stage as a step. */
export function stepOf(
  progress: StageProgress | undefined,
  ending: Ending<unknown> | undefined,
): DurableView<unknown>['steps'][number] {
  const { stage = 'start', done = 0, tasks = 0, running = 0, repeated = 0, error } = progress ?? {}
  const step = { name: stage, attempts: done + running + repeated }
  const status = reportOf(progress) || `${done} of ${tasks} tasks done`
  if (ending === undefined) return { ...step, status, ...(error && { error }) }
  if ('output' in ending) return { ...step, status: 'done' }
  return { ...step, status: 'failed', error: ending.failure.message }
}
