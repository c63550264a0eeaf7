/**
 * Reads the body of a request or response from outside, with a limit of size.
 */

export type BodyChunks = AsyncIterable<Uint8Array | string> | Iterable<Uint8Array | string>

const encoder = new TextEncoder()

/**
 * Stops at the chunk that passes the limit, and ends the iterator.
 * @param contentLength the header. If it is over the limit, nothing is read.
 */
export async function readBody(
  chunks: BodyChunks,
  bytesMax: number,
  contentLength?: string | null,
): Promise<Uint8Array<ArrayBuffer> | 'too-large'> {
  if (Number(contentLength) > bytesMax) return 'too-large'
  const bytes = await readPrefix(chunks, bytesMax + 1)
  return bytes.length > bytesMax ? 'too-large' : bytes
}

/** The first `lengthMax` bytes. They are copied into one buffer, because a list of tiny chunks takes a hundred times their size. */
export async function readPrefix(
  chunks: BodyChunks,
  lengthMax: number,
): Promise<Uint8Array<ArrayBuffer>> {
  let buffer = new Uint8Array()
  let length = 0
  for await (const chunk of chunks) {
    const whole = typeof chunk === 'string' ? encoder.encode(chunk) : chunk
    const bytes = whole.subarray(0, lengthMax - length)
    if (length + bytes.length > buffer.length) {
      const larger = new Uint8Array(Math.min(lengthMax, 2 * length + bytes.length))
      larger.set(buffer)
      buffer = larger
    }
    buffer.set(bytes, length)
    length += bytes.length
    if (length === lengthMax) break
  }
  return buffer.subarray(0, length)
}

/** The chunks of a request. Its stream is left open, because cancelling it closes the connection before the response is sent. */
export function requestChunks(stream: ReadableStream<Uint8Array> | null): BodyChunks {
  return stream?.values({ preventCancel: true }) ?? []
}
