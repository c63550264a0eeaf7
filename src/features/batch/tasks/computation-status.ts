/**
 * The progress of a computation, as it is stored and as the console reads it.
 */

/** What a task that runs on a SQL engine knows of its progress. */
export interface TaskProgress {
  /** The engine's estimate, 0 to 100. */
  readonly percent?: number | undefined
  /** The number of result rows so far. */
  readonly rows?: number | undefined
}

export interface StageProgress extends TaskProgress {
  readonly stage: string
  readonly tasks: number
  readonly done: number
  readonly running: number
  /** Attempts beyond the first of each task. */
  readonly repeated: number
  /** Why an unfinished task failed last. */
  readonly error?: string | undefined
}

/** The section `jobs/KIND/NAME` lists what this process coordinates, and the last five that it ended. */
export interface ComputationStatus {
  readonly kind: string
  readonly name: string
  readonly id: string
  readonly sizeBytes: number
  /** The input is a SQL statement, which has no size. */
  readonly isQuery?: true
  readonly beganAtMs: number
  progress?: StageProgress
  end?: { readonly atMs: number; readonly skipped?: number; readonly error?: string }
}
