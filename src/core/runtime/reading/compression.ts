/**
 * Compression and other containers, recognised by content and never by the file's name. gzip and zstd are decompressed.
 * The others are named in an error that says what to do.
 */

import { errorText } from '../../errors/describe-error.ts'
import {
  CapabilityMissingError,
  CorruptDataError,
  InvalidArgumentError,
  isHoldfastError,
} from '../../errors/errors.ts'
import { concatBytes, toHex } from '../bytes.ts'
import type { Disk } from '../disk.ts'
import { latin1 } from './encoding.ts'

export type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>

export interface Container {
  /** `gzip`, `zstd`, or words for a message: `a zip archive`. */
  readonly name: string
  /** What the user can do. Absent for gzip and zstd, which `decompress` reads. */
  readonly advice?: string
}

export interface DecompressOptions {
  /** The file, for messages. */
  readonly name: string
  readonly disk: Pick<Disk, 'gunzip'>
  /** Whether a missing end is an error. `false` suits a file that is still being written. @defaultValue `true` */
  readonly isWhole?: boolean | undefined
}

const recompress = 'decompress it, or compress it with gzip or zstd'
const extract = 'extract it first'
const saveAsText = 'save it as CSV or text'
/** Each pattern is matched against the first bytes in hexadecimal. */
const containers: readonly (readonly [RegExp, string, string?])[] = [
  [/^1f8b08/, 'gzip'],
  [/^(28b52ffd|5.2a4d18)/, 'zstd'],
  [/^425a683[1-9](314159265359|177245385090)/, 'compressed with bzip2', recompress],
  [/^fd377a585a00/, 'compressed with xz', recompress],
  [/^04224d18/, 'compressed with LZ4', recompress],
  [/^(ff060000734e61507059|82534e4150505900)/, 'compressed with Snappy', recompress],
  [/^1f9d/, 'compressed with compress (.Z)', recompress],
  [/^504b(0304|0506)/, 'a zip archive', extract],
  [/^377abcaf271c/, 'a 7z archive', extract],
  [/^526172211a07/, 'a RAR archive', extract],
  [/^.{514}7573746172(0030|2020)/, 'a tar archive', extract],
  [/^d0cf11e0a1b11ae1/, 'an Excel or Office file (.xls)', saveAsText],
  [/^255044462d3.2e/, 'a PDF document', saveAsText],
  [/^504152311[5-9]/, 'a Parquet file', 'read it with parquet()'],
  [/^(fffe0000|0000feff)/, 'text in UTF-32', 'save it in the encoding UTF-8'],
  [/^4f626a01/, 'an Avro file', saveAsText],
  [/^4152524f57310000/, 'an Arrow file', saveAsText],
  [/^53514c69746520666f726d6174203300/, 'a SQLite database', saveAsText],
]
const magicBytes = 512
/** Two layers occur when a server compresses a `.gz` download. */
const layersMax = 3

/** @param head at least the first 512 bytes, if the file has that many. @returns `undefined` for anything else, such as text. */
export function detectContainer(head: Uint8Array): Container | undefined {
  const start = head.subarray(0, magicBytes)
  const hex = toHex(start)
  const [, name, advice] = containers.find(([magic]) => magic.test(hex)) ?? []
  if (name === undefined) return undefined
  if (
    name === 'a zip archive' &&
    /\[Content_Types\]|_rels\/|docProps\/|xl\/|opendocument/.test(latin1(start))
  )
    return { name: 'a spreadsheet or Office file (.xlsx, .ods)', advice: saveAsText }
  return advice === undefined ? { name } : { name, advice }
}

/** @returns the first `length` bytes or more, and all chunks from the start. Read `all`, or the source stays open. */
export async function peekHead(
  chunks: Chunks,
  length: number,
): Promise<{ readonly head: Uint8Array; readonly all: AsyncGenerator<Uint8Array> }> {
  const source = (async function* () {
    yield* chunks
  })()
  const pieces: Uint8Array[] = []
  for (let seen = 0; seen < length;) {
    const next = await source.next()
    if (next.done) break
    pieces.push(next.value)
    seen += next.value.length
  }
  const head = concatBytes(pieces)
  async function* all(): AsyncGenerator<Uint8Array> {
    try {
      if (head.length > 0) yield head
      yield* source
    } finally {
      await source.return(undefined)
    }
  }
  return { head, all: all() }
}

/**
 * The content of a stream that may be compressed. The source must not reuse the memory of its chunks.
 * @throws {InvalidArgumentError} it is a container that is not read. {CorruptDataError} it is damaged or cut off.
 */
export async function* decompress(
  chunks: Chunks,
  options: DecompressOptions,
  layers = 0,
): AsyncGenerator<Uint8Array> {
  const { head, all } = await peekHead(chunks, magicBytes)
  const container = detectContainer(head)
  if (container === undefined) return yield* all
  const { name, advice } = container
  if (advice !== undefined || layers === layersMax) {
    await all.next()
    await all.return(undefined)
    const problem = advice ? `${name}; ${advice}` : `compressed more than ${layersMax} times`
    throw new InvalidArgumentError(`${options.name} is ${problem}`)
  }
  try {
    yield* decompress((name === 'gzip' ? gunzip : unzstd)(all, options), options, layers + 1)
  } catch (cause) {
    if (isHoldfastError(cause)) throw cause
    const message = `${options.name} cannot be read: ${errorText(cause)} (${name})`
    throw new CorruptDataError(message, { cause })
  } finally {
    await all.return(undefined)
  }
}

function gunzip(
  chunks: AsyncGenerator<Uint8Array>,
  { disk, name, isWhole = true }: DecompressOptions,
): Chunks {
  if (!disk.gunzip) throw new CapabilityMissingError(`this runtime cannot decompress ${name}`)
  async function readAt(): Promise<Uint8Array> {
    for (;;) {
      const next = await chunks.next()
      if (next.done || next.value.length > 0) return next.value ?? new Uint8Array()
    }
  }
  return disk.gunzip({ readAt }, { isWhole })
}

/** Not `node:zlib`, which loses data silently: on Deno every frame but the first, and on Bun all that follows a damaged frame header. */
async function* unzstd(
  chunks: AsyncGenerator<Uint8Array>,
  { isWhole = true }: DecompressOptions,
): AsyncGenerator<Uint8Array> {
  const { Decompress } = await import('fzstd')
  const blocks: Uint8Array[] = []
  const stream = new Decompress((block) => blocks.push(block))
  for await (const chunk of chunks) {
    // Four bytes can stand for 128 KiB, so small steps bound the memory.
    for (let at = 0; at < chunk.length; at += 512) {
      stream.push(chunk.subarray(at, at + 512))
      if (blocks.length > 0) yield* blocks.splice(0)
    }
  }
  if (isWhole) stream.push(new Uint8Array(), true)
  yield* blocks
}
