/**
 * The log collector: scans for files, reads batches, sends them, and then moves their checkpoints.
 *
 * The files are the only buffer. While the store is slow or down nothing more is read, but scans go on and open new
 * files, so that rotation cannot take them away.
 */
import { errorFields } from '../../core/errors/describe-error.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { trackOutage } from '../../core/runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../core/runtime/lifecycle/retry-loop.ts'
import { type Batch, batchBytesMax, type ReadOptions, readBatch } from './batch-reader.ts'
import { type FileCheckpoint, type FileCheckpoints, fileCheckpoints } from './checkpoints.ts'
import { type FilePatterns, filePatterns } from './files/file-patterns.ts'
import { type FileTracker, fileTracker } from './files/file-tracker.ts'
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

export interface Collector {
  /** Runs until the signal aborts. */
  run(): Promise<void>
  /** Resolves when the complete lines that the files have now are stored, or `run` has ended. */
  flush(isFinal?: boolean): Promise<void>
  stats(): LogStats
  /** The last error since the collector reached the end of all files. */
  failure(): unknown
}

/** The collector's state, from loading the checkpoints until the first conflict. */
interface Session extends CollectorOptions {
  readonly node: HoldfastNode
  readonly patterns: FilePatterns
  readonly tracker: FileTracker
  readonly checkpoints: FileCheckpoints
  /** Repeats the work until it succeeds. */
  withRetry<Result>(work: () => Promise<Result>, pauseMinMs?: () => number): Promise<Result>
  /** Keeps scanning for files while it waits for the work. */
  scanDuring(work: Promise<unknown>): Promise<void>
  onLost(bytes: number): void
}

const conflict = Symbol('another collector has written a checkpoint')
const backoff = { baseMs: 200, capMs: 10_000, jitter: 'equal' } as const
/** How long the loser of a conflict leaves the files to the other collector. */
const standbyMs = 5_000
/** A file that comes back later than this is read again. */
const forgottenAfterMs = 86_400_000

const lagOf = ({ sizeBytes, checkpoint }: Tail) => Math.max(0, sizeBytes - checkpoint.position)

async function save(session: Session, tail: Tail, next: FileCheckpoint): Promise<void> {
  const { name, fileId, beginning, isDrained } = tail
  const checkpoint = { ...next, ...beginning, name, fileId, isDrained }
  if (!(await session.withRetry(() => session.checkpoints.save(checkpoint)))) throw conflict
  tail.checkpoint = checkpoint
}

async function deliver(session: Session, tail: Tail, batch: Batch): Promise<void> {
  await save(session, tail, batch.before)
  await session.withRetry(() => session.send(batch), session.pauseMs)
  await save(session, tail, batch.after)
  session.node.observer.count('logLinesCollected', { name: session.name }, batch.lines.length)
  reportGarbled(session, tail, batch)
}

/** Reports each file at most once a minute, because in a file of another encoding most lines are garbled. */
function reportGarbled({ node, name }: Session, tail: Tail, { garbled }: Batch): void {
  if (garbled === undefined) return
  const nowMs = node.runtime.clock.monotonicMs()
  if (nowMs < (tail.garbledQuietUntilMs ?? 0)) return
  tail.garbledQuietUntilMs = nowMs + 60_000
  node.observer.event('logLineGarbled', { name, path: tail.name, ...garbled })
}

/** Reports that the stream may have had more than its first `keptBytes`. */
function reportLoss(session: Session, tail: Tail, keptBytes: number): void {
  const { node, name } = session
  const position = Math.max(keptBytes, tail.checkpoint.position)
  const bytes = tail.sizeBytes - position
  tail.sizeBytes = position
  if (bytes > 0) {
    session.onLost(bytes)
    node.observer.count('logBytesLost', { name }, bytes)
    node.observer.event('logFileLost', { name, path: tail.name, bytes })
  } else if (!tail.isDrained) {
    node.observer.event('logFileVanished', { name, path: tail.name, position })
  }
}

/** Saves that a stream is new, or has another file or none, and forgets it a day after its last file. */
async function recordIdentity(session: Session, tail: Tail): Promise<void> {
  const { node, checkpoints, tracker, scanDuring } = session
  const { clock } = node.runtime
  const { checkpoint, copyBytes = tail.sizeBytes } = tail
  const { goneAtMs } = checkpoint
  const readsCopy = tail.file !== undefined && (tail.reader?.id ?? tail.fileId) === tail.fileId
  if (readsCopy && copyBytes < tail.sizeBytes && !tail.isDrained) {
    reportLoss(session, tail, copyBytes)
    tail.isDrained = copyBytes < checkpoint.position
  }
  if (isHeld(tail) || !checkpoints.isStored(checkpoint)) {
    const finished = tail.isCompressed ? tail.finished : undefined
    const isSame =
      checkpoint.fileId === tail.fileId &&
      checkpoint.finished === finished &&
      (checkpoint.isDrained ?? false) === tail.isDrained
    if (isSame && goneAtMs === undefined && checkpoints.isStored(checkpoint)) return
    return scanDuring(save(session, tail, { ...checkpoint, finished, goneAtMs: undefined }))
  }
  // Another process of this machine may collect other files under the same name.
  if (!tail.isMissing || session.patterns.sourceOf(tail.name) === undefined) return
  if (goneAtMs === undefined) {
    await scanDuring(save(session, tail, { ...checkpoint, goneAtMs: clock.wallMs() }))
    if (!isHeld(tail)) reportLoss(session, tail, 0)
  } else if (clock.wallMs() - goneAtMs > forgottenAfterMs && tail !== [...tracker.tails].at(-1)) {
    // The last one stays, because the next number follows from it.
    if (!(await session.withRetry(() => checkpoints.remove(checkpoint)))) throw conflict
    tracker.tails.delete(tail)
  }
}

async function nextBatch(
  session: Session,
  tail: Tail,
  flush: ReadOptions['flush'],
): Promise<Batch | undefined> {
  const { tracker, node, zone, retainMs, patterns } = session
  const { file, reader, finished } = tail
  const isDeleted = reader !== undefined && reader.id !== file?.id
  const isFollowed = !isDeleted && file?.role === 'followed' && !tail.isCompressed
  const mayClose = reader !== undefined && !isFollowed
  if (!mayClose && (file === undefined || file.revision === finished)) return undefined
  const { clock, disk } = node.runtime
  if (clock.monotonicMs() < (tail.retryAtMs ?? 0)) return undefined
  const source = patterns.sourceOf(tail.name)
  const read = await tracker.withReader(tail, file, async (open) => {
    const result = await readBatch(tail, open, { clock, zone, retainMs, source, flush })
    // A quiet program may write again, and only an open file can be read after its deletion.
    const isKept = result === 'closed' && !open.isCompressed && (await disk.hasWriter?.(open.id))
    return isKept ? 'end' : result
  })
  if (typeof read !== 'string') {
    tail.isDrained &&= read === undefined
    return read
  }
  if (read === 'waiting') return undefined
  if (!isDeleted) tail.finished = file?.revision
  if (read === 'closed' || (read === 'end' && !isFollowed && flush === 'final'))
    tail.isDrained = true
  // A writer that has moved on to a followed copy does not come back.
  const hasMovedOn =
    isDeleted && file?.role === 'followed' && file.sizeBytes > tail.checkpoint.position
  if (read === 'end' && !hasMovedOn) return undefined
  await tracker.release(tail)
  return isDeleted ? nextBatch(session, tail, flush) : undefined
}

/**
 * Delivers one batch of each file, and small ones share commits. A file waits for those rotated before it.
 * @returns whether more data is ready.
 */
async function collectRound(session: Session, flush: ReadOptions['flush']): Promise<boolean> {
  const behind = new Set<string>()
  const group = new Map<string, [Tail, Batch]>()
  let groupBytes = 0
  async function deliverGroup(): Promise<void> {
    await session.scanDuring(
      Promise.all([...group.values()].map((pair) => deliver(session, ...pair))),
    )
    group.clear()
    groupBytes = 0
  }
  for (const tail of session.tracker.tails) {
    await recordIdentity(session, tail)
    const { name, checkpoint } = tail
    const batch = behind.has(name) ? undefined : await nextBatch(session, tail, flush)
    if (batch === undefined) {
      await recordIdentity(session, tail)
      continue
    }
    if (batch.hasMore) behind.add(name)
    if (group.has(name) || group.size === 32 || groupBytes > batchBytesMax) await deliverGroup()
    group.set(name, [tail, batch])
    groupBytes += batch.after.position - checkpoint.position
  }
  if (group.size > 0) await deliverGroup()
  return behind.size > 0
}

export function createCollector(node: HoldfastNode, options: CollectorOptions): Collector {
  const { runtime, observer } = node
  const { clock, timers } = runtime
  const { name, machine, everyMs, signal } = options
  const reports = {
    unreadable: reportUnreadable,
    unmatched: (pattern: string) => observer.event('logPatternUnmatched', { name, pattern }),
    skipped: (path: string, reason: string) =>
      observer.event('logFileSkipped', { name, path, reason }),
  }
  const patterns = filePatterns(runtime.disk, options.files, reports)
  const sending = trackOutage(node, {
    task: `collection of logs "${name}"`,
    fields: { name },
    failedEvent: 'logCollectionPaused',
    signal,
  })
  const flushes: { readonly isFinal: boolean; resolve(): void }[] = []
  let reported = { untilMs: 0, paths: new Set<string>() }
  let tracker: FileTracker | undefined
  let scanAtMs = 0
  let behindSinceMs: number | undefined
  let lostBytes = 0
  let lastError: unknown
  let wake = (): void => {}
  signal.addEventListener('abort', () => wake())

  /** Reports each path at most once a minute. */
  function reportUnreadable(path: string, error: unknown): undefined {
    const nowMs = clock.monotonicMs()
    if (nowMs > reported.untilMs) reported = { untilMs: nowMs + 60_000, paths: new Set() }
    if (reported.paths.has(path)) return
    reported.paths.add(path)
    observer.event('logFileUnreadable', { name, path, ...errorFields(error) })
  }

  async function pause(delayMs: number): Promise<void> {
    signal.throwIfAborted()
    await new Promise<void>((resolve) => {
      const timer = timers.schedule(delayMs, resolve)
      wake = () => resolve(timer.cancel())
    })
    signal.throwIfAborted()
  }

  async function scan(isFlush = false): Promise<void> {
    await tracker?.scan(isFlush)
    scanAtMs = clock.monotonicMs() + everyMs
  }

  function withRetry<Result>(
    work: () => Promise<Result>,
    pauseMinMs?: () => number,
  ): Promise<Result> {
    const retry = { outage: sending, signal, backoff, pauseMinMs, stream: 'log-collector' }
    return retryUntilDone(runtime, retry, () =>
      work().catch((error: unknown) => {
        lastError = error
        throw error
      }),
    )
  }

  async function scanDuring<Result>(work: Promise<Result>): Promise<Result> {
    let isSettled = false
    const onSettled = (): void => {
      isSettled = true
      wake()
    }
    work.then(onSettled, onSettled)
    while (!isSettled) {
      const leftMs = scanAtMs - clock.monotonicMs()
      await (leftMs > 0 ? pause(Math.ceil(leftMs)) : scan())
    }
    return work
  }

  async function load(): Promise<Session> {
    const checkpoints = fileCheckpoints(await node.port('records'), name, machine)
    const tracker = fileTracker(runtime, patterns, await checkpoints.load(), reports)
    const onLost = (bytes: number): void => {
      lostBytes += bytes
    }
    const wait = async (work: Promise<unknown>) => void (await scanDuring(work))
    return { ...options, node, patterns, tracker, checkpoints, withRetry, scanDuring: wait, onLost }
  }

  async function follow(): Promise<never> {
    behindSinceMs ??= clock.monotonicMs()
    const session = await scanDuring(withRetry(load))
    tracker = session.tracker
    for (;;) {
      const flushing = flushes.length
      const kind = flushes.some(({ isFinal }) => isFinal) ? 'final' : 'lines'
      behindSinceMs ??= clock.monotonicMs()
      await scan(flushing > 0)
      while (await collectRound(session, flushing > 0 ? kind : 'none'));
      behindSinceMs = undefined
      lastError = undefined
      for (const { resolve } of flushes.splice(0, flushing)) resolve()
      if (flushes.length === 0) await pause(everyMs)
    }
  }

  return {
    async run() {
      while (!signal.aborted) {
        const error = await follow().catch((thrown: unknown) => thrown)
        for (const tail of tracker?.tails ?? []) await tracker?.release(tail)
        tracker = undefined
        if (error === conflict) behindSinceMs = undefined
        else sending.failed(error, { retryMs: standbyMs })
        if (error !== conflict || flushes.length === 0) await pause(standbyMs).catch(() => {})
      }
      for (const { resolve } of flushes.splice(0)) resolve()
    },
    flush: (isFinal = false) =>
      new Promise((resolve) => {
        flushes.push({ isFinal, resolve })
        wake()
      }),
    failure: () => lastError,
    stats() {
      const held = [...(tracker?.tails ?? [])].filter(isHeld)
      const lagBytes = held.reduce((sum, tail) => sum + lagOf(tail), 0)
      const nowMs = clock.monotonicMs()
      const lagMs = Math.round(nowMs - (behindSinceMs ?? nowMs))
      return { files: held.length, lagBytes, lagMs, lostBytes }
    },
  }
}
