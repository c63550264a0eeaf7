/**
 * What identifies the content of a file: its beginning, its length and its last bytes.
 */
import { detectContainer } from '../../../core/runtime/reading/compression.ts'
import { byteText, type FileReader } from './file-reader.ts'

/** Both parts are stored in checkpoints. Each only grows while its file does. */
export interface Beginning {
  /** The first bytes, as `byteText`. */
  readonly fingerprint: string
  /** A running hash at each line end behind the fingerprint. It tells apart files with a longer common header. */
  readonly outline: string
}

export interface Content extends Beginning {
  /** After decompression. `undefined` for a gzip file until it is measured. */
  end: { readonly sizeBytes: number; readonly lastBytes: string } | undefined
  /** What the file is, if it is not text. */
  readonly container: string | undefined
}

/**
 * How well a common beginning shows that two files have one origin. Different programs print the same banner, but not the
 * same `time` in milliseconds, and seldom the same text at this `length`.
 */
export type Proof = 'time' | 'length' | 'none'

export const fingerprintBytes = 1_024
export const lastBytesLength = 256
const outlineLengthMax = 600
const preciseTime = /\d\d:\d\d:\d\d[.,]\d{3}|"time\w{0,6}": ?(?:\d{13}|\d{10}\.\d{3})/

export function beginningOf(head: Uint8Array): Beginning {
  let outline = ''
  let hash = 0x811c9dc5 | 0
  for (let at = fingerprintBytes; at < head.length && outline.length < outlineLengthMax; at++) {
    hash = Math.imul(hash ^ (head[at] as number), 0x01000193)
    if (head[at] === 10) outline += ((hash >>> 1) % 36 ** 3).toString(36).padStart(3, '0')
  }
  return { fingerprint: byteText(head.subarray(0, fingerprintBytes)), outline }
}

export const continues = (later: Beginning, earlier: Beginning): boolean =>
  later.fingerprint.startsWith(earlier.fingerprint) && later.outline.startsWith(earlier.outline)

export const beginAlike = (a: Beginning, b: Beginning): boolean =>
  continues(a, b) || continues(b, a)

export function proofOf({ fingerprint }: Pick<Beginning, 'fingerprint'>): Proof {
  if (preciseTime.test(fingerprint)) return 'time'
  return fingerprint.length === fingerprintBytes ? 'length' : 'none'
}

/** @param sizeBytes the length on disk to look at. @returns `undefined` if the file has become shorter. */
export async function readContent(
  reader: FileReader,
  sizeBytes: number,
): Promise<Content | undefined> {
  const head = (await reader.head()).subarray(0, reader.isCompressed ? undefined : sizeBytes)
  const start = { ...beginningOf(head), container: detectContainer(head)?.name }
  if (reader.isCompressed) return { ...start, end: undefined }
  const length = Math.min(sizeBytes, lastBytesLength)
  const lastBytes = byteText(await reader.read(sizeBytes - length, length))
  return lastBytes.length === length ? { ...start, end: { sizeBytes, lastBytes } } : undefined
}

/** Decompresses the whole file. A damaged one ends at the damage, which is reported when its lines are read. */
export async function measure(reader: FileReader): Promise<NonNullable<Content['end']>> {
  let end = { sizeBytes: 0, lastBytes: '' }
  for (;;) {
    const bytes = await reader.read(end.sizeBytes, 262_144).catch(() => new Uint8Array())
    if (bytes.length === 0) return end
    const lastBytes = end.lastBytes + byteText(bytes.subarray(-lastBytesLength))
    end = { sizeBytes: end.sizeBytes + bytes.length, lastBytes: lastBytes.slice(-lastBytesLength) }
  }
}
