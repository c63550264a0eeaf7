/**
 * Background tasks and worker threads. A task is spawned under a name, so that its failure is reported and the simulator can
 * attribute it.
 */

export interface Tasks {
  /**
   * Runs `work` in the background, without the caller's async context. If it rejects, the runtime reports it under
   * `name`: an event in production, a failed run in the simulator. Work that expects failures handles them itself.
   */
  spawn(name: string, work: () => Promise<void>): void
}

/** Counts the calls of user code in all features of a node, so that its shutdown can wait for them. */
export interface CallGate {
  /**
   * Keeps the workers of a stopping node for a caller that waits for one, such as for the end of a saga.
   * @returns a function to call once, when the wait ends; or `undefined` if they stay only for earlier waits.
   */
  awaitWorker(): (() => void) | undefined
  /**
   * @returns a function to call once, when the call has ended.
   * @throws {ClosedError} the node takes no new calls.
   */
  enter(subject: string): () => void
  /** Runs the code of a call that has entered, so that its own calls are admitted too. */
  within<Result>(work: () => Result): Result
}

/** A worker thread that runs one function. Arguments and results are copied by structured clone. */
export interface Thread {
  /**
   * Calls the function for each input. An iterator that it returns comes back as a list. One batch at a time.
   * @throws {OutcomeUnknownError} the thread died, or was closed.
   */
  callEach(inputs: readonly unknown[]): Promise<readonly ThreadResult[]>
  /** Ends the thread, also in the middle of a call. Safe to repeat. */
  close(): Promise<void>
}

export type ThreadResult = { readonly value: unknown } | { readonly error: string }

/** A worker thread that runs the handler of a job, one call at a time. Values and errors are copied. */
export interface HandlerThread {
  /** Resolves when the module is loaded. @throws {ConfigurationError} it cannot be loaded, or the thread was closed first. */
  readonly loaded: Promise<void>
  /** Aborts when the thread has failed or exited, with the cause as its reason. */
  readonly ended: AbortSignal
  /**
   * Rejects with what the handler throws.
   * @throws {OutcomeUnknownError} the thread died, or was closed.
   */
  call(call: HandlerCall): Promise<HandlerResult>
  /** Aborts the signal of the running call. */
  abort(reason: unknown): void
  /** Terminates the thread, and resolves when it has exited. A synchronous native call delays that until it returns. Safe to repeat. */
  close(): Promise<void>
  /** The event loop no longer waits for the thread. */
  unref(): void
}

export interface HandlerCall {
  readonly payload: unknown
  /** They become part of the handler's context. */
  readonly fields: object
  /** Checked in the thread, so that `runLater` throws synchronously and large progress is not copied. */
  readonly limits: { readonly delayMaxMs: number; readonly progressLengthMax: number }
  /** The handler has called that function of its context. */
  onRequest(method: 'progress' | 'log', value: unknown): Promise<void>
  /** The handler has passed a value to `progress` that the thread did not send, because it cannot be stored. */
  onProgressDropped?(error: unknown): void
}

export type HandlerResult = { readonly value: unknown } | { readonly laterMs: number }
