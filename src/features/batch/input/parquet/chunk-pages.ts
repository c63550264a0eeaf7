/**
 * Reads the column chunks of a row group from the file, and gives their pages one at a time.
 */

import type { ColumnMetaData, Compressors } from 'hyparquet'
import { concatBytes } from '../../../../core/runtime/bytes.ts'
import type { ReadAt } from '../splits.ts'
import { type PageHeader, parsePageHeader } from './page-header.ts'

export interface ChunkPage {
  readonly header: PageHeader
  /** Uncompressed. In a page of version 1 it begins with the levels. */
  readonly body: Uint8Array
  /** The levels of a page of version 2. */
  readonly levels: Uint8Array
}

export type ChunkPages = AsyncGenerator<ChunkPage, undefined>

const readBytes = 2 ** 20
/** Neighbouring chunks are read in one request if no more than this lies between them. */
const gapBytesMax = 2 ** 13

const startOf = (chunk: ColumnMetaData): number =>
  Number(chunk.dictionary_page_offset || chunk.data_page_offset)

export async function openChunks(
  read: ReadAt,
  chunks: readonly ColumnMetaData[],
  compressors: Compressors,
): Promise<ChunkPages[]> {
  const requests: { readonly start: number; end: number }[] = []
  const heads = chunks.map((chunk) => {
    const start = startOf(chunk)
    const end = start + Math.min(readBytes, Number(chunk.total_compressed_size))
    const last = requests.at(-1)
    const isNear = last && start >= last.end && start - last.end <= gapBytesMax
    if (isNear && end - last.start <= 2 * readBytes) last.end = end
    else requests.push({ start, end })
    const first = requests.at(-1)?.start ?? 0
    return { chunk, request: requests.length - 1, from: start - first, to: end - first }
  })
  const responses = await Promise.all(requests.map(({ start, end }) => read(start, end - start)))
  return heads.map(({ chunk, request, from, to }) =>
    readPages(read, chunk, (responses[request] as Uint8Array).subarray(from, to), compressors),
  )
}

async function* readPages(
  read: ReadAt,
  chunk: ColumnMetaData,
  head: Uint8Array,
  compressors: Compressors,
): ChunkPages {
  const end = startOf(chunk) + Number(chunk.total_compressed_size)
  let unread = startOf(chunk) + head.length
  let buffer = head

  async function fill(length: number): Promise<void> {
    if (buffer.length >= length) return
    const wanted = Math.max(readBytes, length - buffer.length)
    const more = await read(unread, Math.min(wanted, end - unread))
    unread += more.length
    buffer = concatBytes([buffer, more])
    if (buffer.length < length) throw new Error('a column ends in the middle of a page')
  }

  while (buffer.length > 0 || unread < end) {
    const header = parsePageHeader(buffer)
    if (header === undefined) {
      await fill(buffer.length + 1)
      continue
    }
    const pageBytes = header.headerBytes + header.storedBytes
    await fill(pageBytes)
    const stored = buffer.subarray(header.headerBytes, pageBytes)
    buffer = buffer.subarray(pageBytes)
    if (header.kind !== 'other') yield toPage(header, stored, chunk, compressors)
  }
}

function toPage(
  header: PageHeader,
  stored: Uint8Array,
  { codec }: ColumnMetaData,
  compressors: Compressors,
): ChunkPage {
  const { repetition = 0, definition = 0 } = header.levelBytes ?? {}
  const levels = stored.subarray(0, repetition + definition)
  const rest = stored.subarray(levels.length)
  const bodyBytes = header.uncompressedBytes - levels.length
  if (codec === 'UNCOMPRESSED' || !header.isCompressed) return { header, levels, body: rest }
  const body = bodyBytes === 0 ? new Uint8Array() : compressors[codec]?.(rest, bodyBytes)
  if (body?.length !== bodyBytes) throw new Error(`a page does not decompress with ${codec}`)
  return { header, levels, body }
}
