/**
 * The types of computations, which the public API calls batch jobs: MapReduce, training and SQL jobs. A computation runs in
 * stages, and a stage is a list of tasks.
 *
 * Exactly one attempt at each task is committed, and a computation resumes from its finished tasks after a crash. A task can
 * run more than once, so the user's functions must be deterministic and free of side effects.
 */
import type { FileStorage, SourceFile } from '../../../core/ports/data/object-store.ts'
import type { BeginOptions, Durable } from '../../../core/ports/durable.ts'
import type { Waiting } from '../../../core/ports/node.ts'
import type { Schema } from '../../../core/values/schema.ts'
import type { Input, StoredInput } from '../input/input.ts'
import type { InputCounts } from '../input/input-counts.ts'
import type { TaskInput } from '../input/pages.ts'
import type { ScanContext } from '../input/scan.ts'
import type { TaskProgress } from './computation-status.ts'

export interface JobOptions<Item> {
  /** Validates and converts each record. A record that fails is a bad record. */
  readonly schema?: Schema<Item>
  /**
   * The version of your functions. A job runs only in processes of the version that began it. Range: 1 to 1_000_000.
   * @defaultValue 1
   */
  readonly version?: number
  /**
   * The storage that holds the input files.
   * @defaultValue the file system
   */
  readonly from?: FileStorage
  /**
   * Tasks that this process runs at once. More than 1 helps with threads or S3; with 0 the process runs no tasks. Range: 0
   * to 64.
   * @defaultValue 1
   */
  readonly concurrency?: number
  /**
   * How long after a process crashes other processes take over its tasks and jobs. Range: 1_000 to 3_600_000.
   * @defaultValue 10_000
   */
  readonly ttlMs?: number
  /**
   * A job that has not ended after this time fails. Range: 1_000 to 864_000_000.
   * @defaultValue 86_400_000
   */
  readonly timeoutMs?: number
  /**
   * How long the results and the id of a finished job are kept. Range: 10_000 to 365 days.
   * @defaultValue 86_400_000
   */
  readonly retainMs?: number
}

export interface JobWaiting extends Waiting {
  /** A stream, such as `process.stderr`, that receives a line of progress at most once a second. */
  readonly progress?: { write(text: string): unknown }
}

/** `run` and `wait` throw if the job failed or was cancelled, and do so again under the same id. */
export interface Jobs<End, Given = Input> extends Durable<Given, End> {
  run(input: Given, options?: BeginOptions & JobWaiting): Promise<End>
  wait(id: string, options?: JobWaiting): Promise<End>
}

/** What a feature implements to run as a computation. `Work`, `Stored` and the outputs of tasks are JSON. */
export interface ComputationProgram<Work, Stored extends InputCounts, End> {
  /**
   * Returns `undefined` if the input is files rather than a query.
   * @throws {InvalidArgumentError}
   */
  queryOf?(input: unknown): StoredQuery | undefined
  /** Set if the input is never files. */
  readonly takesOnlyQueries?: true
  /** Runs from the start in each new coordinator. An `invalid` error fails the computation. */
  coordinate(computation: RunningComputation<Work>): Promise<Stored>
  /**
   * Runs a task and resolves with its output. An `invalid` error, or one from `finalError`, fails the computation. Any other
   * error retries the task.
   */
  perform(work: Work, attempt: Attempt): Promise<unknown>
  toResult(stored: Stored): End
  /** Removes the files of an attempt that was not committed. */
  discard?(attempt: Attempt): Promise<void>
  /** Removes the files of a computation, except those that `kept` needs. */
  sweep?(jobKey: string, kept: Stored | undefined): Promise<void>
}

export interface RunningComputation<Work> {
  readonly id: string
  readonly plan: ComputationPlan
  readonly splits: readonly TaskInput[]
  /** What an earlier coordinator has saved. */
  readonly checkpoint: unknown
  save(checkpoint: unknown): Promise<void>
  /** Runs the tasks that have no output yet. `accept` gets each output once, in the order of `works`. */
  stage<Output>(
    name: string,
    works: readonly Work[],
    accept: (output: Output, index: number) => void,
  ): Promise<void>
  /** Deletes tasks and their outputs. */
  reset(stage: string, indexes: Iterable<number>): Promise<void>
}

export interface Attempt extends ScanContext {
  readonly id: string
  readonly jobKey: string
  /** Aborts when another attempt has committed, the computation has ended, or the node stops. */
  readonly signal: AbortSignal
  /** The outputs of an earlier stage, in order. */
  outputsOf<Output>(stage: string, count: number): AsyncIterable<Output>
  /** Reports the progress of a long task. The latest value is stored about once a second. */
  report(progress: TaskProgress): void
  /**
   * Records that this attempt is about to cause an effect. Waits while another attempt that did so is alive.
   * @returns whether an earlier attempt may have caused the effect.
   */
  claim(): Promise<boolean>
  /** Withdraws the claim, when it is certain that this attempt had no effect. */
  release(): Promise<void>
}

/** A SQL statement as the input of a computation. */
export interface StoredQuery {
  readonly format: 'sql'
  readonly sql: string
  /** Encoded by `encodeValue`. */
  readonly parameters: unknown
  readonly writes: boolean
  readonly idempotent: boolean
  readonly skipMax: number
}

export interface ComputationPlan extends Pick<StoredInput, 'reading'> {
  /** A random key that names tasks and files, because the user's id can be reused after `retainMs`. */
  readonly key: string
  /** Negated if `files` is empty because they are too many; see `plan.ts`. */
  readonly version: number
  readonly input: Input | StoredQuery
  readonly files: readonly SourceFile[]
  /** Set if each task reads a stored page. */
  readonly paged?: { readonly pages: number; readonly sizeBytes: number }
  /** The machine on which the computation started. */
  readonly machine: string
  readonly beganAtMs: number
}
