/**
 * The format of each object in a backup: a line of JSON and then bytes, in gzip. Gzip's checksum finds damage, and the
 * name in the first line finds an object in the wrong place. Neither stops somebody who forges an object.
 */
import { Buffer } from 'node:buffer'
import { promisify } from 'node:util'
import { gunzip, gzip } from 'node:zlib'
import { FormatTooNewError } from '../../errors.ts'
import { pieceBytes } from '../../ports/data/backup-engine.ts'

const format = 1
const chunkSize = 2 ** 18

export function encodeObject(name: string, head: object, bytes: Uint8Array): Promise<Uint8Array> {
  const line = Buffer.from(`${JSON.stringify({ format, name, head })}\n`)
  return promisify(gzip)(Buffer.concat([line, bytes]), { level: 1, chunkSize })
}

/** @returns `undefined` if it is not what was written under this name. */
export async function decodeObject<Head>(
  name: string,
  stored: Uint8Array,
): Promise<{ readonly head: Head; readonly bytes: Uint8Array } | undefined> {
  try {
    const whole = await promisify(gunzip)(stored, { chunkSize, maxOutputLength: 4 * pieceBytes })
    const lineEnd = whole.indexOf(10)
    const line = JSON.parse(whole.toString('utf8', 0, lineEnd))
    if (line.format > format) {
      throw new FormatTooNewError(
        `${name} has format ${line.format}; this Holdfast reads ${format}`,
      )
    }
    return line.name === name ? { head: line.head, bytes: whole.subarray(lineEnd + 1) } : undefined
  } catch (error) {
    if (error instanceof FormatTooNewError) throw error
    return undefined
  }
}

export const isSame = (one: Uint8Array, other: Uint8Array): boolean =>
  Buffer.compare(one, other) === 0
