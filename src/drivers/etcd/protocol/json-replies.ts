/**
 * Reads the responses of etcd's JSON gateway, and of proxies in front of it.
 *
 *                  etcd 3.4 and 3.5                    etcd 3.6
 *     call         { error: TEXT, code }               { message, code }
 *     stream       { error: { message, grpc_code } }   { error: { message, code } }
 */
import { classifyGrpcError, classifyHttpError } from './errors.ts'
import { type Reply, replyBytesMax, requireReplySize } from './transport.ts'

type Json = Readonly<Record<string, unknown>>
type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>

const isObject = (value: unknown): value is Json =>
  typeof value === 'object' && value !== null && !Array.isArray(value)

function parseObject(text: string): Json | undefined {
  try {
    const json: unknown = JSON.parse(text)
    return isObject(json) ? json : undefined
  } catch {
    return undefined // the caller reports the text
  }
}

/** @param text the body of a call, or one line of a stream. @throws if a success is not a message of etcd. */
export function parseReply(status: number, text: string): Reply {
  const json = parseObject(text) ?? {}
  const failure = isObject(json.error) ? json.error : json
  const code = failure.grpc_code ?? failure.code
  const message = failure.message ?? failure.error
  // A proxy's JSON may have an HTTP status as its code.
  if (typeof code === 'number' && code <= 16 && typeof message === 'string') {
    return classifyGrpcError(code, message)
  }
  if (status !== 200) return classifyHttpError(status, text)
  const result = isObject(json.result) ? json.result : json
  if (isObject(result.header)) return { json: result }
  throw new TypeError('its reply is not a message of etcd')
}

/** @throws if there are more than `bytesMax` bytes. */
export async function readText(chunks: Chunks, bytesMax: number = replyBytesMax): Promise<string> {
  const parts: Uint8Array[] = []
  let length = 0
  for await (const chunk of chunks) {
    length += chunk.length
    requireReplySize(length, bytesMax)
    parts.push(chunk)
  }
  return Buffer.concat(parts).toString()
}

/** The last line needs no line feed. @throws if a line has more than `bytesMax` bytes. */
export async function* readLines(
  chunks: Chunks,
  bytesMax: number = replyBytesMax,
): AsyncGenerator<string, void> {
  let parts: Uint8Array[] = []
  let length = 0
  for await (const chunk of chunks) {
    for (let start = 0; start < chunk.length; ) {
      const end = chunk.indexOf(10, start)
      const part = chunk.subarray(start, end < 0 ? chunk.length : end)
      parts.push(part)
      length += part.length
      requireReplySize(length, bytesMax)
      if (end < 0) break
      if (length > 0) yield Buffer.concat(parts).toString()
      parts = []
      length = 0
      start = end + 1
    }
  }
  if (length > 0) yield Buffer.concat(parts).toString()
}
