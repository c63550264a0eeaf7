/**
 * Streams a recorded history from a file or standard input, without loading all of it.
 */

import { closeSync, mkdtempSync, openSync, readSync, rmSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { fileMode } from '../../../core/runtime/disk.ts'
import { nodeDisk } from '../../../core/runtime/nodejs/disk.ts'
import { decompress, detectContainer } from '../../../core/runtime/reading/compression.ts'
import {
  type Encoding,
  encodingOf,
  hasInterleavedNul,
} from '../../../core/runtime/reading/encoding.ts'
import { blockDecoder, countLineFeeds, type Line } from '../../../core/runtime/reading/lines.ts'

const chunkBytes = 1 << 18
/** A history can be one array in one line. */
const lineBytesMax = 1 << 26

/**
 * The checkers are synchronous, so a compressed history is first written to a temporary file.
 * @param path `-` is the standard input. @param read gets the start of the text, and all of it.
 * @param named the encoding, from `resolveEncoding`.
 */
export async function withHistory<Result>(
  path: string,
  read: (start: string, all: Iterable<string>) => Result,
  named?: string,
): Promise<Result> {
  async function readText(chunks: Iterable<Uint8Array>): Promise<Result> {
    const bytes = peekFirst(chunks)
    const encoding = await encodingOf(bytes.start ?? new Uint8Array(), named)
    const { start = '', all } = peekFirst(decodeChunks(bytes.all, path, encoding))
    if (named === undefined && hasInterleavedNul(start.slice(0, 1_024))) {
      throw new InvalidArgumentError(
        `${path}:1: the text has NUL between its characters; set --encoding to utf-16le or utf-16be`,
      )
    }
    return read(start, all)
  }
  const { start, all } = peekFirst(readChunks(path))
  if (start === undefined || detectContainer(start) === undefined) return readText(all)
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-check-'))
  try {
    const plain = join(folder, 'history')
    await writeFile(plain, decompress(all, { name: path, disk: nodeDisk() }), { mode: fileMode })
    return await readText(readChunks(plain))
  } finally {
    rmSync(folder, { recursive: true })
  }
}

function* readChunks(path: string): Generator<Uint8Array, void, undefined> {
  const file = path === '-' ? 0 : openSync(path, 'r')
  try {
    for (;;) {
      const bytes = new Uint8Array(chunkBytes)
      const read = readSync(file, bytes)
      if (read === 0) return
      yield bytes.subarray(0, read)
    }
  } finally {
    if (path !== '-') closeSync(file)
  }
}

function* decodeChunks(
  chunks: Iterable<Uint8Array>,
  name: string,
  encoding: Encoding,
): Generator<string, void, undefined> {
  const decoder = blockDecoder({ name, encoding, lineBytesMax })
  let line = 1
  function toText(block: Line): string {
    if (typeof block !== 'string') {
      const hint = block.problem === 'encoding' ? '; set --encoding to that of the file' : ''
      throw new InvalidArgumentError(`${name}:${line}: ${block.reason}${hint}`)
    }
    const text = block.replaceAll(/\r\n?/g, '\n')
    line += countLineFeeds(text)
    return text
  }
  function* joinBlocks(blocks: readonly Line[]): Generator<string, void, undefined> {
    if (blocks.length > 0) yield blocks.map(toText).join('')
  }
  for (const bytes of chunks) yield* joinBlocks(decoder.push(bytes))
  yield* joinBlocks(decoder.end())
}

function peekFirst<Chunk>(source: Iterable<Chunk>): {
  readonly start: Chunk | undefined
  readonly all: Iterable<Chunk>
} {
  const chunks = (function* () {
    yield* source
  })()
  const first = chunks.next()
  function* all(): Generator<Chunk, void, undefined> {
    if (first.done === true) return
    yield first.value
    yield* chunks
  }
  return { start: first.done === true ? undefined : first.value, all: all() }
}
