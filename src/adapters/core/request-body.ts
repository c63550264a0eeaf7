/**
 * The body of a request over `node:http`, read so that the handler or a later parser can still read it.
 */

import { IncomingMessage } from 'node:http'
import { CancelledError } from '../../core/errors/errors.ts'
import { isTooDeep } from '../../core/values/nesting.ts'
import { bodyBytesMax, type Exchange } from './exchange.ts'

interface BodyRequest extends Pick<IncomingMessage, 'headers'> {
  readonly body?: unknown
  /** The underlying request in Fastify. */
  readonly raw?: unknown
}

export async function readRequestBody(request: BodyRequest): ReturnType<Exchange['body']> {
  const { body, headers, raw = request } = request
  if (body instanceof Uint8Array) return body
  const length = Number(headers['content-length'])
  const hasBody = 'transfer-encoding' in headers || length > 0
  if (isTooDeep(body)) return 'too-deep'
  // The framework's parser has read it, within its own limit.
  const parsed = body === undefined ? undefined : JSON.stringify(body)
  // The parsers of Express 4 leave `{}` for a body that they skip.
  if (hasBody && (parsed === undefined || parsed === '{}') && isUnread(raw)) {
    return length > bodyBytesMax ? 'too-large' : peek(raw)
  }
  if (parsed !== undefined) return Buffer.from(parsed)
  return hasBody ? 'not-parsed' : new Uint8Array()
}

function isUnread(raw: unknown): raw is IncomingMessage {
  return (
    raw instanceof IncomingMessage &&
    raw.readable &&
    !raw.readableDidRead &&
    raw.readableEncoding === null
  )
}

/** Reads the whole body and pushes it back in the same tick, so that the stream does not end. */
function peek(stream: IncomingMessage): Promise<Uint8Array | 'too-large'> {
  const chunks: Buffer[] = []
  let sizeBytes = 0
  return new Promise((resolve, reject) => {
    const onClose = (): void => reject(new CancelledError('the client disconnected'))
    function read(): void {
      while (stream.readableLength > 0) {
        sizeBytes += stream.readableLength
        chunks.push(stream.read())
      }
      if (!stream.complete && sizeBytes <= bodyBytesMax) return
      stream.off('readable', read).off('close', onClose)
      if (sizeBytes > bodyBytesMax) {
        // The rest is discarded, so that the client gets to read the response.
        stream.resume()
        resolve('too-large')
        return
      }
      const body = Buffer.concat(chunks)
      stream.unshift(body)
      resolve(body)
    }
    if (stream.complete) read()
    else stream.on('readable', read).on('close', onClose)
  })
}
