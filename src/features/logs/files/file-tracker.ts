/**
 * File identity: which file holds which stream, through renames, truncations, copies and compression under any name. A
 * stream is the content of one log file under all its names. A sibling is a file in the same folder that matches no
 * pattern: it may continue a stream, but never begins one. None of this needs the store.
 *
 * A scan lists the files, and assigns them in three steps:
 *
 * 1. `claimByInode`: a stream keeps its file while the inode has all that is known of the stream.
 * 2. `claimSuccessors`: a stream that has lost its file gets the file whose content continues it (`matching.ts`).
 * 3. `claimRest`: each other file is ignored as a copy, or begins a new stream if its role allows.
 *
 * The order matters, because a rotated copy that reached step 3 too early would be collected a second time. Files also
 * move while they are examined. Any sign of that sets `hasMoved`, and the scan starts again.
 *
 * After a scan, each file holds at most one stream, and each stream has at most one `file`. `tails.ts` names the states
 * of a stream, and `file-patterns.ts` the roles of a file.
 */
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { FileCheckpoint } from '../checkpoints.ts'
import {
  type Beginning,
  beginAlike,
  type Content,
  continues,
  measure,
  proofOf,
  readContent,
} from './content.ts'
import type { FilePatterns, FoundFile } from './file-patterns.ts'
import type { FileReader } from './file-reader.ts'
import { bestMatch, type Candidate, type Match, mayBeLive, undecided } from './matching.ts'
import { createTail, type OpenFiles, openFiles, type Tail, verifyStream } from './tails.ts'

export interface FileTracker extends Omit<OpenFiles, 'peek'> {
  /** The oldest first. */
  readonly tails: Set<Tail>
  /** @param isFlush do not wait to see whether a short file is a copy. */
  scan(isFlush?: boolean): Promise<void>
}

export interface TrackerReports {
  unreadable(path: string, error: unknown): undefined
  skipped(path: string, reason: string): void
}

/** A file that holds no stream. The entry is kept between scans until the file changes, so its content is read once. */
interface Unclaimed extends Candidate {
  /** Monotonic. */
  readonly seenAtMs: number
  /** Nothing needs deciding until the file changes or a stream loses its file. */
  isSettled?: boolean
  isReported?: boolean
}

/** The tracker's state. `hasMoved` is reset for each attempt at a scan, and the other two flags when a scan completes. */
interface Tracking {
  readonly runtime: Runtime
  readonly patterns: FilePatterns
  readonly files: OpenFiles
  readonly reports: TrackerReports
  readonly tails: Set<Tail>
  /** Streams of other patterns, which an earlier or another process of this machine collects. They get no sibling. */
  readonly foreign: ReadonlySet<Tail>
  /**
   * The time of the newest line in the checkpoints. An earlier collector has seen the files that were last written
   * before it.
   */
  readonly resumedMs: number
  /** By the id of the file. */
  unclaimed: Map<string, Unclaimed>
  /** The number of the newest stream. */
  lastNumber: number
  /** A stream has lost its file, and the siblings have not been searched since. */
  isSearching: boolean
  /** A file was renamed during this scan, so a copy could be taken for an original. */
  hasMoved: boolean
  /** A followed path has got other content in this scan. */
  hasRotated: boolean
  /** The last complete scan. */
  previous?: { readonly startedMs: number; readonly siblings: ReadonlySet<string> }
}

/** How long a copy may exist before its original is truncated or deleted. */
const copyGraceMs = 1_000
/** How far the times of files lag behind the clock: at most on FAT, and usually. */
const fileTimeLagMaxMs = 2_000
const fileTimeLagMs = 50
const attemptsMax = 6
const strayNamesMax = 20

/** The stream has no file, and no search for a successor has failed yet. */
const isLost = ({ file, isMissing }: Tail): boolean => file === undefined && !isMissing

/** Makes `file` the file of the stream, and extends what is known of the stream by what the file shows. */
function assign(tail: Tail, file: FoundFile, beginning: Beginning = tail.beginning): void {
  tail.file = file
  tail.fileId = file.id
  tail.isMissing = false
  if (continues(beginning, tail.beginning))
    tail.beginning = { fingerprint: beginning.fingerprint, outline: beginning.outline }
  if (tail.isCompressed) return
  tail.sizeBytes = Math.max(tail.sizeBytes, file.sizeBytes)
  // A program can append to a followed file at any time, so its end is not final.
  if (file.role === 'followed' && file.sizeBytes >= tail.checkpoint.position) tail.isDrained = false
}

/**
 * Checks that the file with the stream's inode still holds the stream, and assigns it if so.
 * @returns `false` if the inode holds something else by now, or only a comparison with all streams can tell.
 */
async function keepsStream({ files }: Tracking, tail: Tail, file: FoundFile): Promise<boolean> {
  // The file has not changed since it was last verified.
  if (file.revision === (tail.file?.revision ?? tail.finished)) {
    assign(tail, file)
    return true
  }
  const isOpen = tail.reader?.id === file.id
  const isInPlace = file.path === (tail.file?.path ?? tail.name) && !tail.isMissing
  // The inode of a deleted file is soon given to another.
  if (!isOpen && !isInPlace && proofOf(tail.beginning) !== 'time') return false
  const verify = async (reader: FileReader) => (await verifyStream(tail, reader)) ?? false
  // The tail's reader cannot be used while it still has a deleted original open.
  const readsOtherFile = tail.reader !== undefined && !isOpen
  // `false` if the content differs, and `undefined` if the file cannot be read.
  const beginning = readsOtherFile
    ? await files.peek(file, verify)
    : await files.withReader(tail, file, verify)
  if (beginning === false) {
    if (tail.reader?.id === file.id) await files.release(tail)
    // An open inode cannot have been reused, so the file was truncated.
    if (isOpen && !tail.isCompressed) tail.fileId = ''
    tail.finished = undefined
    return false
  }
  const isGrowingCopy = tail.copyBytes !== undefined && file.sizeBytes > tail.copyBytes
  if (isGrowingCopy) {
    // A followed file that grows is not a copy any more, but a log of its own.
    if (file.role === 'followed') tail.name = file.name
    tail.copyBytes = undefined
  }
  tail.isCompressed = false
  // A file that is unreadable for the moment does not count as gone, and is verified again.
  if (beginning === undefined) tail.file = { ...file, revision: '' }
  else assign(tail, file, beginning)
  return true
}

/**
 * Step 1 of a scan. If two streams name one inode, the newer one is asked first.
 * @returns the files that hold no stream.
 */
async function claimByInode(tracking: Tracking, found: readonly FoundFile[]): Promise<FoundFile[]> {
  // Links give a file several paths; it is read once.
  const byId = new Map(found.map((file) => [file.id, file]))
  for (const tail of [...tracking.tails].reverse()) {
    const file = byId.get(tail.fileId)
    const before = tail.file
    const mayKeep = file !== undefined && (file.role !== 'sibling' || !tracking.foreign.has(tail))
    if (mayKeep && (await keepsStream(tracking, tail, file))) byId.delete(file.id)
    else tail.file = undefined
    if (isLost(tail)) tracking.isSearching = true
    const hasLeftFollowedPath = before?.role === 'followed' && before.path !== tail.file?.path
    if (hasLeftFollowedPath) tracking.hasRotated = true
  }
  return [...byId.values()]
}

/** Reads what identifies the content of a file, unless an earlier scan has read this revision. */
async function examine(tracking: Tracking, file: FoundFile): Promise<Unclaimed | undefined> {
  const known = tracking.unclaimed.get(file.id)
  if (known?.file.revision === file.revision) {
    // A rename can change the role of a file, so it needs a new decision.
    return known.file.path === file.path ? known : { ...known, file, isSettled: false }
  }
  if (file.role === 'followed') tracking.hasRotated = true
  const seenAtMs = tracking.runtime.clock.monotonicMs()
  const empty: Content = { fingerprint: '', outline: '', end: undefined, container: undefined }
  if (file.sizeBytes === 0) return { file, seenAtMs, content: empty, isCompressed: false }
  return tracking.files.peek(file, async (reader) => {
    const content = await readContent(reader, file.sizeBytes)
    // The file has become shorter since it was listed.
    if (content === undefined) tracking.hasMoved = true
    return content && { file, seenAtMs, content, isCompressed: reader.isCompressed }
  })
}

/** Originals come before their copies, and complete copies before partial ones. */
async function byOriginality(files: OpenFiles, candidates: Unclaimed[]): Promise<Unclaimed[]> {
  // The length on disk of a gzip file says nothing. Measuring is costly, and matters only beside a file that begins alike.
  for (const { file, content } of candidates) {
    const isAlike = (other: Unclaimed) => other.file !== file && beginAlike(other.content, content)
    if (content.end === undefined && candidates.some(isAlike))
      content.end = await files.peek(file, measure)
  }
  const lengthOf = ({ content, file }: Unclaimed) => (content.end ?? file).sizeBytes
  return candidates.sort(
    (a, b) =>
      lengthOf(b) - lengthOf(a) ||
      (a.file.modifiedMs ?? 0) - (b.file.modifiedMs ?? 0) ||
      a.file.path.length - b.file.path.length,
  )
}

/** Moves a stream to the file that continues it. */
async function takeOver(tracking: Tracking, candidate: Unclaimed, match: Match): Promise<void> {
  const { file, content, isCompressed } = candidate
  const { tail, sizeBytes, isLonger } = match
  // The stream's present file is left without a stream, and only another attempt at the scan can decide about it.
  const hasFile = tail.file !== undefined
  if (hasFile) tracking.hasMoved = true
  if (file.role === 'sibling' && tracking.foreign.has(tail)) return
  const mayBeWritten = mayBeLive(candidate)
  if (mayBeWritten && tail.file?.role === 'followed') tail.name = file.name
  // A deleted plain file stays open for what its writer still adds, unless the writer has moved on to this one.
  const hasWriterMoved = mayBeWritten && isLonger
  if (hasFile || tail.reader?.isCompressed || hasWriterMoved) await tracking.files.release(tail)
  const isOriginal = file.id === tail.fileId && !isCompressed
  tail.copyBytes = isOriginal ? undefined : sizeBytes
  tail.isCompressed = isCompressed
  tail.finished = undefined
  if (isLonger) tail.isDrained = false
  tail.sizeBytes = Math.max(tail.sizeBytes, sizeBytes)
  assign(tail, file, content)
}

/** Step 2 of a scan. Gives each stream that has lost its file a file that continues it, and takes that from `candidates`. */
async function claimSuccessors(tracking: Tracking, candidates: Set<Unclaimed>): Promise<void> {
  const lost = [...tracking.tails].filter(({ file }) => file === undefined)
  const ids = new Set(lost.map(({ fileId }) => fileId))
  const paths = new Set(lost.map(({ name }) => name))
  // A file with the inode of a lost stream is the likeliest successor. One at its old path is the least likely, because
  // that is usually the new file after a rotation.
  const turnOf = ({ file }: Unclaimed): number => {
    if (paths.has(file.path)) return 2
    return ids.has(file.id) ? 0 : 1
  }
  for (const candidate of [...candidates].sort((a, b) => turnOf(a) - turnOf(b))) {
    const match = await bestMatch(tracking.files, candidate, tracking.tails)
    if (match === undecided || match?.kind !== 'successor') continue
    await takeOver(tracking, candidate, match)
    candidates.delete(candidate)
    tracking.unclaimed.delete(candidate.file.id)
  }
}

/** The new stream has no number and no id yet. `numberStreams` gives it those. */
async function beginStream(tracking: Tracking, candidate: Unclaimed): Promise<Tail> {
  const { file, content, isCompressed } = candidate
  const start = { fileId: '', fingerprint: '', position: 0, lastBytes: '', lastMs: 0 }
  const tail = createTail({ format: 1, number: 0, stream: '', name: file.name, ...start })
  tail.isCompressed = isCompressed
  if (mayBeLive(candidate)) tail.newSinceMs = tracking.previous?.startedMs
  assign(tail, file, content)
  // This opens the file, so that a deletion cannot take it away.
  await tracking.files.withReader(tail, file, async () => {})
  return tail
}

function reportSkipped({ reports }: Tracking, candidate: Unclaimed, reason: string): void {
  if (!candidate.isReported) reports.skipped(candidate.file.path, reason)
  candidate.isReported = true
}

/**
 * Step 3 of a scan. Each remaining file is ignored as a copy, continues a stream, or begins one. A file that may be
 * either a copy or a new log is left unsettled for `copyGraceMs`.
 * @returns the strays: siblings whose content no stream has.
 */
async function claimRest(
  tracking: Tracking,
  candidates: Iterable<Unclaimed>,
  isFlush: boolean,
): Promise<Unclaimed[]> {
  const { files, tails, runtime, resumedMs } = tracking
  const fresh: Tail[] = []
  const strays: Unclaimed[] = []
  // Files that a program may be writing come first, so that the others are recognized as their copies.
  const turnOf = (one: Unclaimed): number => {
    if (one.file.role === 'sibling') return 2
    return mayBeLive(one) ? 0 : 1
  }
  for (const candidate of [...candidates].sort((a, b) => turnOf(a) - turnOf(b))) {
    const { file, content, seenAtMs } = candidate
    // Two new logs that have only printed the same banner are not copies of each other.
    const isShort = mayBeLive(candidate) && proofOf(content) === 'none'
    const match = await bestMatch(files, candidate, isShort ? tails : [...tails, ...fresh])
    if (match === undecided) {
      tracking.hasMoved = true
      continue
    }
    // Without a common time in it, the file may be a copy or another program's log. Waiting can show which.
    const isWeakMatch = match !== undefined && match.kind !== 'successor' && match.proof !== 'time'
    const isDoubtful = isWeakMatch && mayBeLive(candidate)
    const mayWait = !isFlush && runtime.clock.monotonicMs() - seenAtMs < copyGraceMs
    if (isDoubtful && mayWait) continue
    candidate.isSettled = true
    const predatesCheckpoints = (file.modifiedMs ?? resumedMs) < resumedMs - fileTimeLagMaxMs
    // An earlier collector has seen such a file, so its lines would be collected twice.
    const isOldArchive = file.role === 'archived' && predatesCheckpoints
    if (match?.kind === 'copy') {
      const reason = `it has only what ${match.tail.name} begins with, and is read when it differs`
      if (isDoubtful) reportSkipped(tracking, candidate, reason)
    } else if (match?.kind === 'successor') {
      await takeOver(tracking, candidate, match)
    } else if (file.role === 'sibling') {
      strays.push(candidate)
    } else if (!isOldArchive) {
      fresh.push(await beginStream(tracking, candidate))
    }
  }
  numberStreams(tracking, fresh)
  for (const { fileId } of tails) tracking.unclaimed.delete(fileId)
  return strays
}

/** Adds new streams to the tails. The older file gets the smaller number, and so is collected first. */
function numberStreams(tracking: Tracking, fresh: Tail[]): void {
  const byAge = ({ file: a }: Tail, { file: b }: Tail) =>
    (b?.age ?? 0) - (a?.age ?? 0) || (a?.modifiedMs ?? 0) - (b?.modifiedMs ?? 0)
  for (const tail of fresh.sort(byAge)) {
    const number = ++tracking.lastNumber
    // The id of a later stream sorts first, and its random part makes it unique among machines.
    const stream =
      (1e9 - number).toString(36) + tracking.runtime.random.id('log-stream').slice(0, 12)
    tail.checkpoint = { ...tail.checkpoint, number, stream }
    tracking.tails.add(tail)
  }
}

/**
 * A file that was written and rotated between two scans has no stream, and under a name of its own it looks like any
 * other sibling. It is not collected, but named.
 */
function reportStrays(tracking: Tracking, strays: readonly Unclaimed[]): void {
  const { previous, resumedMs, tails } = tracking
  const firstLine = ({ fingerprint }: Beginning) => fingerprint.split('\n', 1)[0]
  /** Whether the file was written since the last scan, or in the first scan since the newest checkpoint. */
  function isNew({ file, content }: Unclaimed): boolean {
    const modifiedMs = file.modifiedMs ?? 0
    if (previous === undefined) return resumedMs > 0 && modifiedMs >= resumedMs - fileTimeLagMs
    if (previous.siblings.has(file.path) || content.container !== undefined) return false
    return modifiedMs >= previous.startedMs - fileTimeLagMs
  }
  const beginsLikeStream = ({ content }: Unclaimed): boolean =>
    [...tails].some(({ beginning }) => firstLine(beginning) === firstLine(content))
  const isSuspect = (stray: Unclaimed): boolean =>
    isNew(stray) && (tracking.hasRotated || beginsLikeStream(stray))
  const paths = strays.filter(isSuspect).map(({ file }) => file.path)
  if (paths.length === 0) return
  const more = paths.length > strayNamesMax ? ` and ${paths.length - strayNamesMax} more` : ''
  tracking.reports.skipped(
    paths.slice(0, strayNamesMax).join(', ') + more,
    'written during a rotation that the collector did not see; if rotation made it, name it in the option "rotated"',
  )
}

/** Returns the files that need a decision, originals first. It omits those that are empty, not text, or settled. */
async function examineAll(tracking: Tracking, unknown: readonly FoundFile[]) {
  const examined = new Map<string, Unclaimed>()
  for (const file of unknown) {
    const candidate = await examine(tracking, file)
    if (candidate !== undefined) examined.set(file.id, candidate)
  }
  tracking.unclaimed = examined
  const candidates = [...examined.values()].filter((candidate) => {
    const { file, content, isSettled } = candidate
    if (content.container !== undefined && file.role !== 'sibling') {
      reportSkipped(tracking, candidate, `it is ${content.container}; expected text or gzip`)
      return false
    }
    const isEmpty = content.fingerprint === ''
    return !isEmpty && (!isSettled || tracking.isSearching)
  })
  return new Set(await byOriginality(tracking.files, candidates))
}

/**
 * One attempt at a scan. What an incomplete attempt has assigned stays, and the next one verifies it.
 * @param isSteady whether this listing can be trusted to show that a file is gone.
 * @returns `false` if files have moved or a stream has just lost its file, so that the scan must be repeated.
 */
async function scanOnce(
  tracking: Tracking,
  isFlush: boolean,
  isSteady: (found: FoundFile[]) => boolean,
): Promise<boolean> {
  const { runtime, patterns, tails, previous, isSearching: wasSearching } = tracking
  const startedMs = Math.floor(runtime.clock.wallMs())
  tracking.hasMoved = false
  const held = new Set([...tails].map(({ file }) => file?.path))
  // A folder can have many siblings, so they are examined only during a search, if they hold a stream, or if they are new.
  const { files: found, siblings } = await patterns.find(
    (path) => wasSearching || held.has(path) || previous?.siblings.has(path) === false,
  )

  const unknown = await claimByInode(tracking, found)
  // A search that has just begun needs a listing with all siblings.
  const hasSearchBegun = tracking.isSearching && !wasSearching
  if (hasSearchBegun || tracking.hasMoved) return false

  const candidates = await examineAll(tracking, unknown)
  if (wasSearching && !tracking.hasMoved) await claimSuccessors(tracking, candidates)
  if (tracking.hasMoved) return false
  if ([...tails].some(isLost) && !isSteady(found)) return false

  const strays = await claimRest(tracking, candidates, isFlush)
  for (const tail of tails) {
    const { file, checkpoint } = tail
    const isCaughtUp = file?.role === 'followed' && file.sizeBytes <= checkpoint.position
    if (isCaughtUp) tail.newSinceMs = startedMs
    if (previous === undefined && wasRotatedOffline(tracking, tail)) tracking.hasRotated = true
  }
  reportStrays(tracking, strays)
  if (tracking.hasMoved) return false

  for (const tail of tails) tail.isMissing = tail.file === undefined
  tracking.isSearching = false
  tracking.hasRotated = false
  tracking.previous = { startedMs, siblings }
  return true
}

/** For the first scan: an unfinished stream that is no longer at its path was rotated while no collector ran. */
function wasRotatedOffline({ foreign }: Tracking, tail: Tail): boolean {
  const isUnfinished = !tail.isMissing && !tail.isDrained
  return isUnfinished && !foreign.has(tail) && tail.file?.path !== tail.name
}

export function fileTracker(
  runtime: Runtime,
  patterns: FilePatterns,
  stored: readonly FileCheckpoint[],
  reports: TrackerReports,
): FileTracker {
  const files = openFiles(runtime, reports.unreadable, () => {
    tracking.hasMoved = true
  })
  const tails = new Set(stored.map(createTail))
  const own = stored.filter(({ name }) => patterns.sourceOf(name) !== undefined)
  const foreign = new Set([...tails].filter(({ name }) => patterns.sourceOf(name) === undefined))
  const tracking: Tracking = {
    foreign,
    runtime,
    patterns,
    files,
    reports,
    tails,
    resumedMs: own.reduce((ms, { lastMs }) => Math.max(ms, lastMs), 0),
    unclaimed: new Map(),
    lastNumber: stored.at(-1)?.number ?? 0,
    isSearching: own.length > 0,
    hasMoved: false,
    hasRotated: false,
  }

  return {
    tails,
    withReader: files.withReader,
    release: files.release,
    async scan(isFlush = false) {
      let attempt = 1
      let listing: string | undefined
      // A listing is no snapshot, and misses a file that moves meanwhile. So a stream is missing only after two equal ones.
      function isSteady(found: FoundFile[]): boolean {
        const before = listing
        listing = found.map(({ path, id }) => `${id} ${path}`).join('\n')
        return listing === before || attempt === attemptsMax
      }
      for (; attempt <= attemptsMax; attempt += 1) {
        const isComplete = await scanOnce(tracking, isFlush, isSteady)
        if (isComplete) return
      }
    },
  }
}
