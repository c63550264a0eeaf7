/**
 * Streams a recorded history from a file or standard input, without loading all of it.
 */
import { closeSync, mkdtempSync, openSync, readSync, rmSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { InvalidArgumentError } from '../../errors.ts'
import { nodeDisk } from '../../runtime/nodejs/disk.ts'
import { decompress, detectContainer } from '../../runtime/reading/compression.ts'
import { blockDecoder } from '../../runtime/reading/lines.ts'

const chunkBytes = 1 << 18
/** A history can be one array in one line. */
const lineBytesMax = 1 << 26

/**
 * The checkers are synchronous, so a compressed history is first written to a temporary file.
 * @param path `-` is the standard input. @param read gets the start of the text, and all of it.
 */
export async function withHistory<Result>(
  path: string,
  read: (start: string, all: Iterable<string>) => Result,
): Promise<Result> {
  const readText = (bytes: Iterable<Uint8Array>): Result => {
    const { start = '', all } = peekFirst(decodeChunks(bytes, path))
    return read(start, all)
  }
  const { start, all } = peekFirst(readChunks(path))
  if (start === undefined || detectContainer(start) === undefined) return readText(all)
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-check-'))
  try {
    const plain = join(folder, 'history')
    await writeFile(plain, decompress(all, { name: path, disk: nodeDisk() }))
    return readText(readChunks(plain))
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
): Generator<string, void, undefined> {
  const decoder = blockDecoder({ name, lineBytesMax })
  function* joinBlocks(blocks: ReturnType<typeof decoder.end>): Generator<string, void, undefined> {
    const text = blocks.map((block) => {
      if (typeof block === 'string') return block.replaceAll(/\r\n?/g, '\n')
      throw new InvalidArgumentError(`${name}: ${block.reason}`)
    })
    if (text.length > 0) yield text.join('')
  }
  for (const bytes of chunks) yield* joinBlocks(decoder.push(bytes))
  yield* joinBlocks(decoder.end())
}

function peekFirst<Chunk>(chunks: Generator<Chunk, void, undefined>): {
  readonly start: Chunk | undefined
  readonly all: Iterable<Chunk>
} {
  const first = chunks.next()
  function* all(): Generator<Chunk, void, undefined> {
    if (first.done === true) return
    yield first.value
    yield* chunks
  }
  return { start: first.done === true ? undefined : first.value, all: all() }
}
