/**
 * Matches a file that holds no stream against the known streams, by content. For each stream that begins alike,
 * `overlapOf` checks that the two also agree at the stream's checkpoint and at the file's end, and `kindOf` says what
 * the file is to the stream.
 *
 * Both mistakes are costly: a copy that is taken for a new log is collected twice, and a new log that is taken for a
 * copy is lost. So the rules ask for more circumstantial evidence the weaker the `Proof` of the common beginning is.
 *
 * The comparison has three results: a value, `undefined` for "these are unrelated", and `undecided` for "ask again".
 */
import { beginAlike, type Content, measure, type Proof, proofOf } from './content.ts'
import type { FoundFile } from './file-patterns.ts'
import { byteText, type FileReader } from './file-reader.ts'
import { type OpenFiles, type Tail, verifyStream } from './tails.ts'

export interface Candidate {
  readonly file: FoundFile
  readonly content: Content
  readonly isCompressed: boolean
}

/** The file and the stream agree as far as both go. */
interface Overlap {
  readonly sizeBytes: number
  /** The file has more than the stream is known to have had. */
  readonly isLonger: boolean
  readonly proof: Proof
}

export interface Match extends Overlap {
  readonly tail: Tail
  /**
   * - `successor`: the stream goes on in this file.
   * - `copy`: the stream's file has all of it.
   * - `lookalike`: the same, but it is so short that it may be another program's.
   */
  readonly kind: 'successor' | 'copy' | 'lookalike'
}

/** A file changed or could not be read during the comparison. */
export const undecided: unique symbol = Symbol('undecided')
type Outcome<Result> = Result | undefined | typeof undecided

/** Above this size of the original, a compressed copy is matched by its beginning alone. */
const largeBytes = 4_000_000

const hasOpenPlainFile = ({ reader }: Tail): boolean => reader?.isCompressed === false

/** Reads bytes of the candidate, from its known first or last bytes if they cover the range. */
async function readText(
  files: OpenFiles,
  { file, content: { fingerprint, end } }: Candidate,
  start: number,
  length: number,
): Promise<string | undefined> {
  const { sizeBytes, lastBytes } = end ?? { sizeBytes: Number.POSITIVE_INFINITY, lastBytes: '' }
  if (start + length <= fingerprint.length) return fingerprint.slice(start, start + length)
  const offset = start - (sizeBytes - lastBytes.length)
  if (offset >= 0) return lastBytes.slice(offset, offset + length)
  return files.peek(file, async (reader) => byteText(await reader.read(start, length)))
}

/** The bytes of the stream's own file, where the candidate ends. @returns `undefined` if that file has just changed. */
function readOriginal(
  files: OpenFiles,
  tail: Tail,
  { sizeBytes, lastBytes }: NonNullable<Content['end']>,
): Promise<string | undefined> | undefined {
  async function read(reader: FileReader): Promise<string | undefined> {
    const text = byteText(await reader.read(sizeBytes - lastBytes.length, lastBytes.length))
    if (text === lastBytes) return text
    // No program writes to an archive or a copy, so the difference is real.
    if (reader.isCompressed || tail.copyBytes !== undefined) return text
    // A live file may have been truncated since the scan, and the difference then says nothing about the candidate.
    const stillHoldsStream = await verifyStream(tail, reader)
    return stillHoldsStream ? text : undefined
  }
  if (hasOpenPlainFile(tail)) return files.withReader(tail, undefined, read)
  return tail.file && files.peek(tail.file, read)
}

/**
 * Compares a candidate with a stream that begins alike, at two more places: before the stream's checkpoint, and at the
 * candidate's end. It measures a compressed candidate, and keeps the result in `content.end`.
 * @returns `undefined` if they differ at one of these.
 */
async function overlapOf(
  files: OpenFiles,
  candidate: Candidate,
  tail: Tail,
): Promise<Outcome<Overlap>> {
  const { file, content } = candidate
  const known = tail.beginning.fingerprint
  const proof = proofOf({ fingerprint: content.fingerprint.slice(0, known.length) })
  // A large archive that is still being written would be decompressed at every scan.
  const hasLargeOriginal = tail.copyBytes === undefined && (tail.file?.sizeBytes ?? 0) > largeBytes
  if (content.end === undefined && proof !== 'none' && hasLargeOriginal)
    return { sizeBytes: tail.sizeBytes, isLonger: false, proof }
  content.end ??= await files.peek(file, measure)
  if (content.end === undefined) return undecided
  const { sizeBytes } = content.end

  // The checkpoint has the last bytes that were collected. A shorter candidate has only a part of them, or none.
  const { position, lastBytes } = tail.checkpoint
  const atCheckpoint = await readText(
    files,
    candidate,
    position - lastBytes.length,
    lastBytes.length,
  )
  if (atCheckpoint === undefined) return undecided
  if (!lastBytes.startsWith(atCheckpoint)) return undefined

  // The candidate's end can be compared only with a file of the stream, unless the fingerprint has covered it already.
  const hasOriginal = tail.file !== undefined || hasOpenPlainFile(tail)
  const endsInFingerprint = sizeBytes <= known.length
  if (!hasOriginal || endsInFingerprint) {
    return { sizeBytes, isLonger: sizeBytes > knownBytes(tail), proof }
  }
  const original = await readOriginal(files, tail, content.end)
  if (original === undefined) return undecided
  if (!content.end.lastBytes.startsWith(original)) return undefined
  // If the original has only a part of those bytes, it ends before the candidate does.
  return { sizeBytes, isLonger: original !== content.end.lastBytes, proof }
}

/** Only a plain file that matches a pattern can be a program's own log. */
export const mayBeLive = ({ file, isCompressed }: Candidate): boolean =>
  file.role === 'followed' && !isCompressed

/** The greatest length that the stream is known to have had. */
const knownBytes = ({ sizeBytes, checkpoint, beginning }: Tail): number =>
  Math.max(sizeBytes, checkpoint.position, beginning.fingerprint.length)

/**
 * Whether a stream that has lost its file goes on in this one. `tail.isMissing` means that an earlier search found no
 * successor, so a file that appears now is more likely a new log.
 */
function succeeds(candidate: Candidate, tail: Tail, overlap: Overlap): boolean {
  const { file } = candidate
  const { sizeBytes, isLonger, proof } = overlap
  const hasAllThatWasRead =
    sizeBytes >= Math.max(tail.checkpoint.position, tail.beginning.fingerprint.length)
  const hasProof = proof !== 'none'
  const wasJustLost = !tail.isMissing

  // A rename keeps the inode. But an inode that has been free for a while may belong to another log with the same banner.
  const hasSameInode = file.id === tail.fileId
  if (hasSameInode && hasAllThatWasRead && (hasProof || wasJustLost)) return true
  // What appears at the stream's path after a rotation is the next generation, unless it clearly has the old content.
  const isAtOldPath = file.path === tail.name
  if (isAtOldPath && !(hasAllThatWasRead && hasProof)) return false
  if (proof === 'time') return true
  // Where the end of the stream is known, a longer file only has the same header.
  const isEndKnown = hasOpenPlainFile(tail) || tail.isDrained
  if (isLonger && isEndKnown) return false
  if (proof === 'length') {
    // A followed file that appears late and has more is taken for a new log with a long header.
    const looksLikeNewLog = isLonger && !wasJustLost && file.role === 'followed'
    return !looksLikeNewLog
  }
  // There is no proof, so the moment must speak for the file. For a shorter one, its name must show that rotation made it.
  if (hasAllThatWasRead) return wasJustLost
  return file.role !== 'sibling' && !mayBeLive(candidate)
}

/** @returns `undefined` if the file is unrelated to the stream, although their content agrees. */
function kindOf(candidate: Candidate, tail: Tail, overlap: Overlap): Match['kind'] | undefined {
  const { file } = candidate
  const { isLonger, proof } = overlap
  if (tail.file === undefined) return succeeds(candidate, tail, overlap) ? 'successor' : undefined
  // No copy is longer than its original, so the stream's file is the copy, or the two only have the same header.
  if (isLonger) {
    const isBetterCopy = tail.copyBytes !== undefined && !mayBeLive(candidate)
    return proof === 'time' || isBetterCopy ? 'successor' : undefined
  }
  if (proof === 'time' || !mayBeLive(candidate)) return 'copy'
  // A program may be writing this file. At the stream's own path it is the next generation, with the same banner.
  if (file.path === tail.name) return undefined
  return proof === 'length' ? 'copy' : 'lookalike'
}

/** The more bytes agree, the better. The inode, the name and the need for a file decide between equals. */
function rankOf({ file }: Candidate, { tail, sizeBytes, kind }: Match): number {
  const commonBytes = Math.min(sizeBytes, knownBytes(tail))
  const hints = [
    file.id === tail.fileId,
    file.name === tail.name,
    kind === 'successor',
    kind === 'copy',
  ]
  // The hints become the lowest bits of the rank, the most important first.
  return hints.reduce((rank, hint) => 2 * rank + Number(hint), commonBytes)
}

/** Finds the stream to which the file is most closely related. Of equal matches, the last in `tails` wins. */
export async function bestMatch(
  files: OpenFiles,
  candidate: Candidate,
  tails: Iterable<Tail>,
): Promise<Outcome<Match>> {
  let best: Match | undefined
  for (const tail of tails) {
    if (!beginAlike(candidate.content, tail.beginning)) continue
    const overlap = await overlapOf(files, candidate, tail)
    if (overlap === undecided) return undecided
    if (overlap === undefined) continue
    const kind = kindOf(candidate, tail, overlap)
    if (kind === undefined) continue
    const match = { ...overlap, tail, kind }
    if (best === undefined || rankOf(candidate, match) >= rankOf(candidate, best)) best = match
  }
  return best
}
