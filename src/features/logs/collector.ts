/**
 * The log collector: scans for files, and runs rounds (`collection-round.ts`) until it has reached the end of all. A
 * stream is the content of one file under all its names, and a `Tail` is the state of one (`files/tails.ts`).
 *
 * There is no lease. If a checkpoint's compare-and-set fails, another collector reads the same files. `conflict` is
 * then thrown, which ends the session: this collector pauses, and starts again from the stored checkpoints.
 *
 * The files are the only buffer. While the store is slow or down nothing more is read, but scans go on and open new
 * files, so that rotation cannot take them away.
 */
import { errorFields } from '../../core/errors/describe-error.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { type Outage, trackOutage } from '../../core/runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../core/runtime/lifecycle/retry-loop.ts'
import type { Batch, ReadOptions } from './batch-reader.ts'
import { fileCheckpoints } from './checkpoints.ts'
import { collectRound, conflict, type Session } from './collection-round.ts'
import { type FilePatterns, filePatterns } from './files/file-patterns.ts'
import { type FileTracker, fileTracker, type TrackerReports } from './files/file-tracker.ts'
import type { LogSource } from './files/sources.ts'
import { isHeld, type Tail } from './files/tails.ts'

export interface CollectorOptions {
  readonly name: string
  readonly machine: string
  readonly files: readonly LogSource[]
  readonly retainMs: number
  readonly everyMs: number
  readonly zone: ReadOptions['zone']
  readonly signal: AbortSignal
  /** Must be idempotent. */
  send(batch: Batch): Promise<void>
  /** For how long `send` is certain to fail. */
  readonly pauseMs?: (() => number) | undefined
}

export interface LogStats {
  /** The number of files, including rotated ones. */
  readonly files: number
  /** What the last scan saw in plain files beyond their checkpoints. */
  readonly lagBytes: number
  /** For how long the collector has not reached the end of all files. 0 while it waits for lines. */
  readonly lagMs: number
  /** What this process saw in files that vanished before it was stored. */
  readonly lostBytes: number
}

const backoff = { baseMs: 200, capMs: 10_000, jitter: 'equal' } as const
/** How long the loser of a conflict leaves the files to the other collector. */
const standbyMs = 5_000

const lagOf = ({ sizeBytes, checkpoint }: Tail) => Math.max(0, sizeBytes - checkpoint.position)

export class Collector {
  readonly #node: HoldfastNode
  readonly #options: CollectorOptions
  readonly #reports: TrackerReports
  readonly #patterns: FilePatterns
  readonly #outage: Outage
  /** The calls of `flush` that wait, oldest first. */
  readonly #flushes: { readonly isFinal: boolean; resolve(): void }[] = []
  /** The unreadable paths that were reported in the current minute. */
  #reported = { untilMs: 0, paths: new Set<string>() }
  /** The tracker of the current session. It is unset between sessions, and while the checkpoints are loaded. */
  #tracker: FileTracker | undefined
  /** When `#scanDuring` scans next. */
  #scanAtMs = 0
  /** Unset while the collector is at the end of all files. */
  #behindSinceMs: number | undefined
  #lostBytes = 0
  #lastError: unknown
  /** Ends the current `#pause`, of which there is at most one. */
  #wake = (): void => {}

  constructor(node: HoldfastNode, options: CollectorOptions) {
    const { runtime, observer } = node
    const { name, signal } = options
    this.#node = node
    this.#options = options
    const reports = {
      unreadable: (path: string, error: unknown) => this.#reportUnreadable(path, error),
      unmatched: (pattern: string) => observer.event('logPatternUnmatched', { name, pattern }),
      skipped: (path: string, reason: string) =>
        observer.event('logFileSkipped', { name, path, reason }),
    }
    this.#reports = reports
    this.#patterns = filePatterns(runtime.disk, options.files, reports)
    this.#outage = trackOutage(node, {
      task: `collection of logs "${name}"`,
      fields: { name },
      failedEvent: 'logCollectionPaused',
      signal,
    })
    signal.addEventListener('abort', () => this.#wake())
  }

  /** Runs one session after another, until the signal aborts. */
  async run(): Promise<void> {
    while (!this.#options.signal.aborted) {
      const error = await this.#runSession().catch((thrown: unknown) => thrown)
      for (const tail of this.#tracker?.tails ?? []) await this.#tracker?.release(tail)
      this.#tracker = undefined
      if (error === conflict) this.#behindSinceMs = undefined
      else this.#outage.failed(error, { retryMs: standbyMs })
      // A waiting flush cannot leave the files to the other collector, so the next session starts at once.
      const resumesAtOnce = error === conflict && this.#flushes.length > 0
      if (!resumesAtOnce) await this.#pause(standbyMs).catch(() => {})
    }
    for (const { resolve } of this.#flushes.splice(0)) resolve()
  }

  /** Resolves when the complete lines that the files have now are stored, or `run` has ended. */
  flush(isFinal = false): Promise<void> {
    return new Promise((resolve) => {
      this.#flushes.push({ isFinal, resolve })
      this.#wake()
    })
  }

  /** The last error since the collector reached the end of all files. */
  failure(): unknown {
    return this.#lastError
  }

  stats(): LogStats {
    const held = [...(this.#tracker?.tails ?? [])].filter(isHeld)
    const lagBytes = held.reduce((sum, tail) => sum + lagOf(tail), 0)
    const nowMs = this.#nowMs()
    const lagMs = Math.round(nowMs - (this.#behindSinceMs ?? nowMs))
    return { files: held.length, lagBytes, lagMs, lostBytes: this.#lostBytes }
  }

  /** A session ends by throwing: a conflict, the abort, or an unexpected error. */
  async #runSession(): Promise<never> {
    this.#behindSinceMs ??= this.#nowMs()
    const session = await this.#scanDuring(this.#withRetry(() => this.#loadSession()))
    this.#tracker = session.tracker
    for (;;) {
      // Only the flushes that were requested before the scan are complete after this pass.
      const flushCount = this.#flushes.length
      const flush = this.#flushKind()
      this.#behindSinceMs ??= this.#nowMs()
      await this.#scan(flushCount > 0)
      let hasMore = true
      while (hasMore) hasMore = await collectRound(session, flush)
      this.#behindSinceMs = undefined
      this.#lastError = undefined
      for (const { resolve } of this.#flushes.splice(0, flushCount)) resolve()
      if (this.#flushes.length === 0) await this.#pause(this.#options.everyMs)
    }
  }

  #flushKind(): ReadOptions['flush'] {
    if (this.#flushes.length === 0) return 'none'
    return this.#flushes.some(({ isFinal }) => isFinal) ? 'final' : 'lines'
  }

  async #loadSession(): Promise<Session> {
    const node = this.#node
    const patterns = this.#patterns
    const { name, machine, retainMs, zone, send, pauseMs } = this.#options
    const checkpoints = fileCheckpoints(await node.port('records'), name, machine)
    const tracker = fileTracker(node.runtime, patterns, await checkpoints.load(), this.#reports)
    return {
      node,
      name,
      retainMs,
      zone,
      patterns,
      tracker,
      checkpoints,
      send: (batch) => this.#withRetry(() => send(batch), pauseMs),
      withRetry: (work) => this.#withRetry(work),
      scanDuring: async (work) => void (await this.#scanDuring(work)),
      onLost: (bytes) => {
        this.#lostBytes += bytes
      },
    }
  }

  async #scan(isFlush = false): Promise<void> {
    await this.#tracker?.scan(isFlush)
    this.#scanAtMs = this.#nowMs() + this.#options.everyMs
  }

  /** Waits for the work, and scans every `everyMs` meanwhile. It never returns in the middle of a scan. */
  async #scanDuring<Result>(work: Promise<Result>): Promise<Result> {
    let isSettled = false
    const onSettled = (): void => {
      isSettled = true
      this.#wake()
    }
    work.then(onSettled, onSettled)
    while (!isSettled) {
      const leftMs = this.#scanAtMs - this.#nowMs()
      await (leftMs > 0 ? this.#pause(Math.ceil(leftMs)) : this.#scan())
    }
    return work
  }

  #withRetry<Result>(work: () => Promise<Result>, pauseMinMs?: () => number): Promise<Result> {
    const { signal } = this.#options
    const retry = { outage: this.#outage, signal, backoff, pauseMinMs, stream: 'log-collector' }
    return retryUntilDone(this.#node.runtime, retry, () =>
      work().catch((error: unknown) => {
        this.#lastError = error
        throw error
      }),
    )
  }

  /** Ends early on `#wake`. @throws the reason of the abort. */
  async #pause(delayMs: number): Promise<void> {
    const { signal } = this.#options
    signal.throwIfAborted()
    await new Promise<void>((resolve) => {
      const timer = this.#node.runtime.timers.schedule(delayMs, resolve)
      this.#wake = () => resolve(timer.cancel())
    })
    signal.throwIfAborted()
  }

  /** Reports each path at most once a minute. */
  #reportUnreadable(path: string, error: unknown): undefined {
    const nowMs = this.#nowMs()
    if (nowMs > this.#reported.untilMs)
      this.#reported = { untilMs: nowMs + 60_000, paths: new Set() }
    if (this.#reported.paths.has(path)) return
    this.#reported.paths.add(path)
    const { name } = this.#options
    this.#node.observer.event('logFileUnreadable', { name, path, ...errorFields(error) })
  }

  #nowMs(): number {
    return this.#node.runtime.clock.monotonicMs()
  }
}
