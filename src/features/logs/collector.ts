/**
 * The log collector: scans for files, reads batches, sends them, and then moves their checkpoints. A stream is the
 * content of one file under all its names, and a `Tail` is the state of one (`files/tails.ts`).
 *
 * A batch is delivered in three steps: its extent is saved in the checkpoint as an intent, it is sent, and the
 * checkpoint moves past it. After a crash the intent gives the same batch again, whose lines have the same ids, so none
 * is stored twice.
 *
 * There is no lease. If a checkpoint's compare-and-set fails, another collector reads the same files. `conflict` is
 * then thrown, which ends the session: this collector pauses, and starts again from the stored checkpoints.
 *
 * The files are the only buffer. While the store is slow or down nothing more is read, but scans go on and open new
 * files, so that rotation cannot take them away. A scan can therefore change a tail during any `scanDuring`.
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
/** The most files whose batches are delivered together. */
const groupFilesMax = 32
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

/** Saves what scans have learned about a stream: that it is new, has another file, or has none. */
async function recordIdentity(session: Session, tail: Tail): Promise<void> {
  reportShortCopy(session, tail)
  const { checkpoint } = tail
  const isStored = session.checkpoints.isStored(checkpoint)
  if (isStored && !isHeld(tail)) return recordAbsence(session, tail)
  // Only for a gzip file is it worth storing that it is finished.
  const finished = tail.isCompressed ? tail.finished : undefined
  const isSame =
    checkpoint.fileId === tail.fileId &&
    checkpoint.finished === finished &&
    (checkpoint.isDrained ?? false) === tail.isDrained
  if (isStored && isSame && checkpoint.goneAtMs === undefined) return
  return session.scanDuring(save(session, tail, { ...checkpoint, finished, goneAtMs: undefined }))
}

/** If a stream goes on in a copy that is shorter than the original was, the difference is lost. */
function reportShortCopy(session: Session, tail: Tail): void {
  const { copyBytes = tail.sizeBytes } = tail
  // While the deleted original is still open, its end can be read from there.
  const readsCopy = tail.file !== undefined && (tail.reader?.id ?? tail.fileId) === tail.fileId
  if (!readsCopy || copyBytes >= tail.sizeBytes || tail.isDrained) return
  reportLoss(session, tail, copyBytes)
  tail.isDrained = copyBytes < tail.checkpoint.position
}

/** Saves since when a stream has no file, and forgets the stream a day later. */
async function recordAbsence(session: Session, tail: Tail): Promise<void> {
  const { node, checkpoints, tracker } = session
  const { checkpoint } = tail
  // Another process of this machine may collect other files under the same name.
  if (!tail.isMissing || session.patterns.sourceOf(tail.name) === undefined) return
  const nowMs = node.runtime.clock.wallMs()
  if (checkpoint.goneAtMs === undefined) {
    await session.scanDuring(save(session, tail, { ...checkpoint, goneAtMs: nowMs }))
    if (!isHeld(tail)) reportLoss(session, tail, 0)
    return
  }
  if (nowMs - checkpoint.goneAtMs <= forgottenAfterMs) return
  // The newest stream stays, because the next stream's number follows from it.
  if (tail === [...tracker.tails].at(-1)) return
  const isRemoved = await session.withRetry(() => checkpoints.remove(checkpoint))
  if (!isRemoved) throw conflict
  tracker.tails.delete(tail)
}

/** Reads the next batch of a stream, if it has one, and closes a file that will get no more lines. */
async function nextBatch(
  session: Session,
  tail: Tail,
  flush: ReadOptions['flush'],
): Promise<Batch | undefined> {
  const { tracker, node, zone, retainMs, patterns } = session
  const { file, reader, finished } = tail
  // The open file is no longer in any folder. `file` is then absent, or a copy in which the stream goes on.
  const isDeleted = reader !== undefined && reader.id !== file?.id
  const isFollowed = !isDeleted && file?.role === 'followed' && !tail.isCompressed
  const hasChanged = file !== undefined && file.revision !== finished
  // A rotated file that is still open is read even without a change, to find out when it can be closed.
  const mayClose = reader !== undefined && !isFollowed
  if (!hasChanged && !mayClose) return undefined
  const { clock, disk } = node.runtime
  if (clock.monotonicMs() < (tail.retryAtMs ?? 0)) return undefined
  const source = patterns.sourceOf(tail.name)
  const read = await tracker.withReader(tail, file, async (open) => {
    const result = await readBatch(tail, open, { clock, zone, retainMs, source, flush })
    // A quiet program may write again, and only an open file can be read after its deletion.
    const isKept = result === 'closed' && !open.isCompressed && (await disk.hasWriter?.(open.id))
    return isKept ? 'end' : result
  })
  if (read === undefined || read === 'waiting') return undefined
  if (typeof read !== 'string') {
    tail.isDrained = false
    return read
  }
  // Nothing is left to read in the open file.
  if (!isDeleted) tail.finished = file?.revision
  const isLastRead = read === 'end' && !isFollowed && flush === 'final'
  if (read === 'closed' || isLastRead) tail.isDrained = true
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
  /** The names of which an older stream has more to read. Their newer streams wait, to keep the lines in order. */
  const behind = new Set<string>()
  /** By name, so that two streams of one name are never delivered at the same time. */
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
    const isFull = group.size === groupFilesMax || groupBytes > batchBytesMax
    if (isFull || group.has(name)) await deliverGroup()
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
  /** The calls of `flush` that wait, oldest first. */
  const flushes: { readonly isFinal: boolean; resolve(): void }[] = []
  /** The unreadable paths that were reported in the current minute. */
  let reported = { untilMs: 0, paths: new Set<string>() }
  /** That of the current session. */
  let tracker: FileTracker | undefined
  /** When `scanDuring` scans next. */
  let scanAtMs = 0
  /** Unset while the collector is at the end of all files. */
  let behindSinceMs: number | undefined
  let lostBytes = 0
  let lastError: unknown
  /** Ends the current `pause`, of which there is at most one. */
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

  /** Runs one session. It ends by throwing: a conflict, the abort, or an unexpected error. */
  async function follow(): Promise<never> {
    behindSinceMs ??= clock.monotonicMs()
    const session = await scanDuring(withRetry(load))
    tracker = session.tracker
    for (;;) {
      // Only the flushes that were requested before the scan are complete after this pass.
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
        // A waiting flush cannot leave the files to the other collector, so the next session starts at once.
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
