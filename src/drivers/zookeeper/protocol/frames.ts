/**
 * Splits the bytes from a ZooKeeper server into messages, each of which follows its length.
 */
import { LimitExceededError, UnavailableError } from '../../../core/errors/errors.ts'

/** Servers do not limit their responses. This holds the names of some million children. */
export const messageBytesMax = 67_108_864

/** @returns A function that takes the next bytes. It ignores input after an error. */
export function frameSplitter(
  onMessage: (bytes: Buffer) => void,
  onError: (error: Error) => void,
): (bytes: Buffer) => void {
  let chunks: Buffer[] = []
  let length = 0
  let needed = 4
  let isBroken = false
  return (bytes) => {
    if (isBroken) return
    chunks.push(bytes)
    length += bytes.length
    if (length < needed) return
    let rest = chunks.length === 1 ? bytes : Buffer.concat(chunks)
    for (needed = 4; rest.length >= 4; needed = 4) {
      const declared = rest.readInt32BE()
      isBroken = declared < 0 || declared > messageBytesMax
      if (isBroken) return onError(lengthError(declared))
      needed += declared
      if (rest.length < needed) break
      onMessage(rest.subarray(4, needed))
      rest = rest.subarray(needed)
    }
    chunks = [rest]
    length = rest.length
  }
}

function lengthError(declared: number): Error {
  const summary = `ZooKeeper announced a response of ${declared} bytes`
  if (declared < 0) return new UnavailableError(summary)
  return new LimitExceededError(`${summary}; expected at most ${messageBytesMax}`)
}
