/**
 * Compressed requests. The limit of an input applies to its expanded size, and decompression stops there.
 */

import type { Disk } from '../../../core/runtime/disk.ts'
import { readBody } from '../../../core/runtime/http/bounded-body.ts'
import { problem } from '../http/problem.ts'
import { Rejected } from './exposed-procedure.ts'

export interface InputLimits {
  readonly disk: Pick<Disk, 'gunzip'>
  readonly bytesMax: number
}

const notGzip = problem(400, 'invalid-argument', 'invalid', 'The body cannot be read as gzip.')

/** @throws {Rejected} there are too many. */
export async function readBytes(
  source: AsyncIterable<Uint8Array>,
  bytesMax: number,
  contentLength?: string,
): Promise<Uint8Array<ArrayBuffer>> {
  const bytes = await readBody(source, bytesMax, contentLength)
  if (bytes !== 'too-large') return bytes
  throw new Rejected(problem(413, 'too-large', 'invalid', `The body is over ${bytesMax} bytes.`))
}

/** @throws {Rejected} */
export async function gunzip(
  bytes: Uint8Array,
  { disk, bytesMax }: InputLimits,
): Promise<Uint8Array<ArrayBuffer>> {
  if (bytes.length === 0) return new Uint8Array()
  const readAt = async (at: number, length: number) => bytes.subarray(at, at + length)
  const expanded = disk.gunzip?.({ readAt }, { isWhole: true })
  if (expanded === undefined) throw new Rejected(notGzip)
  return readBytes(expanded, bytesMax).catch((error: unknown) => {
    throw error instanceof Rejected ? error : new Rejected(notGzip)
  })
}
