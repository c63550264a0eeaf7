/**
 * One round of the log collector: reads a batch of each stream, sends it, and moves the stream's checkpoint. A stream
 * is the content of one file under all its names, and a `Tail` is the state of one (`files/tails.ts`).
 *
 * A batch is delivered in three steps: its extent is saved in the checkpoint as an intent, it is sent, and the
 * checkpoint moves past it. After a crash the intent gives the same batch again, whose lines have the same ids, so none
 * is stored twice.
 *
 * Scans go on while a round waits for the store, so the file of any tail can change during a `scanDuring`.
 */
import type { HoldfastNode } from '../../core/ports/node.ts'
import { type Batch, batchBytesMax, type ReadOptions, readBatch } from './batch-reader.ts'
import type { FileCheckpoint, FileCheckpoints } from './checkpoints.ts'
import type { FilePatterns } from './files/file-patterns.ts'
import type { FileTracker } from './files/file-tracker.ts'
import { isHeld, type Tail } from './files/tails.ts'

/** The collector's state, from loading the checkpoints until the first conflict. */
export interface Session extends Pick<ReadOptions, 'zone' | 'retainMs'> {
  readonly node: HoldfastNode
  readonly name: string
  readonly patterns: FilePatterns
  readonly tracker: FileTracker
  readonly checkpoints: FileCheckpoints
  /** Sends the batch until it is stored. */
  send(batch: Batch): Promise<void>
  /** Repeats the work until it succeeds. */
  withRetry<Result>(work: () => Promise<Result>): Promise<Result>
  /** Keeps scanning for files while it waits for the work. */
  scanDuring(work: Promise<unknown>): Promise<void>
  onLost(bytes: number): void
}

/** Thrown to end the session. */
export const conflict: unique symbol = Symbol('another collector has written a checkpoint')
/** The most files whose batches are delivered together. */
const groupFilesMax = 32
/** A file that comes back later than this is read again. */
const forgottenAfterMs = 86_400_000

/** Stores `next` together with what the scans know about the stream. @throws `conflict` */
async function save(session: Session, tail: Tail, next: FileCheckpoint): Promise<void> {
  const { name, fileId, beginning, isDrained } = tail
  const checkpoint = { ...next, ...beginning, name, fileId, isDrained }
  const isSaved = await session.withRetry(() => session.checkpoints.save(checkpoint))
  if (!isSaved) throw conflict
  tail.checkpoint = checkpoint
}

async function deliver(session: Session, tail: Tail, batch: Batch): Promise<void> {
  await save(session, tail, batch.before)
  await session.send(batch)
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
  const { copyBytes } = tail
  if (copyBytes === undefined || copyBytes >= tail.sizeBytes || tail.isDrained) return
  // While the deleted original is still open, its end can be read from there.
  const readsCopy = tail.file !== undefined && (tail.reader?.id ?? tail.fileId) === tail.fileId
  if (!readsCopy) return
  reportLoss(session, tail, copyBytes)
  // If the copy ends before the checkpoint, nothing more can be read, and its deletion is no further loss.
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

/**
 * Reads the next batch of a stream, if it has one, and closes a file that will get no more lines. In place of a batch, a
 * read can give:
 *
 * - `waiting`: there are bytes, but they cannot be delivered yet.
 * - `end`: the file has nothing more now.
 * - `closed`: the same, and it is a rotated file that has been quiet for long enough to count as complete.
 * - `overwritten`: the open file has other content by now.
 */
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
  const mayGetMoreLines = read === 'end' && !hasMovedOn
  if (mayGetMoreLines) return undefined
  await tracker.release(tail)
  // With the deleted original closed, the stream goes on in its copy, if it has one.
  return isDeleted ? nextBatch(session, tail, flush) : undefined
}

/**
 * Delivers one batch of each file, and small ones share commits. A file waits for those rotated before it.
 * @returns whether more data is ready.
 */
export async function collectRound(
  session: Session,
  flush: ReadOptions['flush'],
): Promise<boolean> {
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
      // The read may have finished the file, which is saved too.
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
