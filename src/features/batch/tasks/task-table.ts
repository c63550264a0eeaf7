/**
 * The task table: one record for each task, and the queue that brings its key to a worker. Only coordinators create records,
 * and workers change them by version. So the first commit wins, and a late worker leaves nothing behind.
 */
import { HoldfastError, UnavailableError } from '../../../core/errors/errors.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { withStoreRetries } from '../../../core/primitives/decision/conditional-write.ts'
import { type Queue, queue } from '../../messaging/queue/queue.ts'
import type { FileRange } from '../input/pages.ts'
import type { TaskProgress } from './computation-status.ts'
import type { ComputationDefinition } from './definition.ts'

export type Failure = Pick<HoldfastError, 'code' | 'outcome' | 'message' | 'details'>
export type Completion<Output> = { readonly output: Output } | { readonly failure: Failure }

export interface Task {
  /** A random id. Resetting a task changes it, which fences earlier attempts. */
  readonly id: string
  /** Absent once it has ended. */
  readonly work?: unknown
  readonly attempts: number
  readonly error?: string
  /** The latest attempt that threw, counted from 1. */
  readonly failedAttempt?: number
  readonly progress?: TaskProgress | undefined
  /** The attempt that may have caused the task's effect. It counts heartbeats while it runs. */
  readonly claim?: { readonly attemptId: string; readonly beats: number } | undefined
  readonly end?: Completion<unknown> & { readonly attemptId: string; readonly tookMs: number }
}

export interface TaskTable {
  readonly queue: Queue<string>
  /** The queue of tasks that read pages. */
  pagedQueue(): Queue<string>
  /** They expire when the computation is overdue, also if it was never opened. */
  createPages(computationKey: string, pages: readonly FileRange[][]): Promise<void>
  readPage(computationKey: string, page: number): Promise<FileRange[]>
  get(key: string): Promise<Task | undefined>
  /** Does nothing if it exists. */
  create(key: string, work: unknown): Promise<void>
  /** Updates an unfinished task, unless `change` returns `undefined`. Resolves with the current task. */
  update(key: string, change: (task: Task) => Task | undefined): Promise<Task | undefined>
  remove(key: string): Promise<void>
  removeAll(computationKey: string): Promise<void>
  outputsOf<Output>(scope: string, stage: string, count: number): AsyncIterable<Output>
  /** Calls `wake` when a task may have ended. Resolves with a function that unsubscribes. */
  watch(wake: () => void): Promise<() => void>
}

const batchLength = 32
const concurrentPagesMax = 8

/** @param scope the computation's key, or a path that begins with it. */
export const taskKey = (scope: string, stage: string, index: number): string =>
  `${scope}/${stage}/${index}`
export const scopeOfTask = (key: string): string => key.split('/').slice(0, -2).join('/')
const pageKey = (computationKey: string, page: number): string => `${computationKey}/files/${page}`
export const computationKeyOf = (key: string): string => key.slice(0, key.indexOf('/'))

export function toFailure({ code, outcome, message, details }: HoldfastError): {
  failure: Failure
} {
  return { failure: { code, outcome, message, details } }
}

class JobFailedError extends HoldfastError {}

/** Wraps an error so that it fails the computation instead of being retried. */
export function finalError(error: HoldfastError): HoldfastError {
  const { code, outcome, message, details } = error
  return new JobFailedError(code, outcome, message, { details, cause: error })
}

/** Returns whether another coordinator would meet the same error. */
export const isFinal = (error: HoldfastError): boolean =>
  error.outcome === 'invalid' || error instanceof JobFailedError

/** Returns the output, or throws the failure. */
export function unwrapOutput<Output>(result: Completion<Output>): Output {
  if ('output' in result) return result.output
  const { code, outcome, message, details } = result.failure
  throw new JobFailedError(code, outcome, message, { details })
}

export function openTaskTable({
  node,
  kind,
  name,
  version,
  timeoutMs,
}: ComputationDefinition): TaskTable {
  const space = `${kind}/${name}`
  const withRecords = <Result>(work: (records: RecordStore) => Promise<Result>): Promise<Result> =>
    withStoreRetries(node.runtime, async () => work(await node.port('records')))

  async function get(key: string): Promise<Task | undefined> {
    const stored = await withRecords((records) => records.get(space, key))
    return stored && JSON.parse(stored.value)
  }

  const remove = (key: string): Promise<void> =>
    withRecords(async (records) => {
      for (;;) {
        const expected = (await records.get(space, key))?.version
        if (expected === undefined) return
        if ((await records.put({ space, key, expected, expiresInMs: 0 })) !== undefined) return
      }
    })

  async function create(key: string, value: unknown): Promise<void> {
    const write = { space, key, value: JSON.stringify(value), expiresInMs: timeoutMs }
    await withRecords((records) => records.put({ ...write, expected: 'absent' }))
  }

  let pagedQueue: Queue<string> | undefined
  return {
    queue: queue<string>(node, `${kind}.${name}.v${version}`),
    pagedQueue: () => (pagedQueue ??= queue<string>(node, `${kind}.${name}.p${version}`)),
    get,
    remove,
    create: (key, work) =>
      create(key, { id: node.runtime.random.id('job-task'), work, attempts: 0 } satisfies Task),
    async createPages(computationKey, pages) {
      for (let first = 0; first < pages.length; first += concurrentPagesMax) {
        const batch = pages.slice(first, first + concurrentPagesMax)
        await Promise.all(
          batch.map((page, at) => create(pageKey(computationKey, first + at), page)),
        )
      }
    },
    async readPage(computationKey, page) {
      const key = pageKey(computationKey, page)
      const stored = await withRecords((records) => records.get(space, key))
      if (stored) return JSON.parse(stored.value)
      throw finalError(
        new UnavailableError(
          "the job's list of files has expired, or the engine has lost it; run the job again under a new id",
        ),
      )
    },
    update: (key, change) =>
      withRecords(async (records) => {
        for (;;) {
          const stored = await records.get(space, key)
          if (stored === undefined) return undefined
          const task: Task = JSON.parse(stored.value)
          const next = task.end === undefined ? change(task) : undefined
          if (next === undefined) return task
          const write = { space, key, value: JSON.stringify(next), wakes: next.end !== undefined }
          if ((await records.put({ ...write, expected: stored.version })) !== undefined) return next
        }
      }),
    async removeAll(computationKey) {
      for (;;) {
        const page = await withRecords((records) =>
          records.list(space, { after: computationKey, limit: batchLength }),
        )
        const matching = page.filter(({ key }) => computationKeyOf(key) === computationKey)
        await Promise.all(matching.map(({ key }) => remove(key)))
        if (matching.length < batchLength) return
      }
    },
    async *outputsOf<Output>(scope: string, stage: string, count: number) {
      for (let first = 0; first < count; first += batchLength) {
        const length = Math.min(batchLength, count - first)
        const page = Array.from({ length }, (_, at) => get(taskKey(scope, stage, first + at)))
        for (const task of await Promise.all(page)) {
          if (!task?.end) throw new UnavailableError(`a task of the stage ${stage} has no output`)
          yield unwrapOutput(task.end) as Output
        }
      }
    },
    watch: (wake) => withRecords(async (records) => records.watch(space, wake)),
  }
}
