/**
 * The way to read a text file that a user supplies: any compression, encoding and line end.
 */
import { type Chunks, type DecompressOptions, decompress } from './compression.ts'
import { blockBytes, type Line, type LineOptions, lineDecoder } from './lines.ts'

/** Gives the lines in small batches: one entry for each line, so the caller can count them. */
export async function* readLines(
  chunks: Chunks,
  options: LineOptions & DecompressOptions,
): AsyncGenerator<Line[]> {
  const decoder = lineDecoder(options)
  for await (const chunk of decompress(chunks, options)) {
    for (let at = 0; at < chunk.length; at += blockBytes) {
      const lines = decoder.push(chunk.subarray(at, at + blockBytes))
      if (lines.length > 0) yield lines
    }
  }
  const rest = decoder.end()
  if (rest.length > 0) yield rest
}
