/**
 * One connection to memcached, on which replies come in the order of the commands.
 */
import { errorMessage } from '../../core/errors/describe-error.ts'
import {
  type HoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../core/errors/errors.ts'
import type { ByteStream } from '../../core/runtime/network.ts'
import { formatReply, type ParsedReply, replyParser } from './replies.ts'

export type Stream = Pick<ByteStream, 'receive' | 'write' | 'destroy'>

export interface Session {
  /** @param isGreeting During the handshake, errors are returned as replies and do not close the connection. */
  request(commands: readonly string[], isGreeting?: boolean): Promise<readonly ParsedReply[]>
  end(reason: string): void
}

interface PendingRequest {
  readonly replies: ParsedReply[]
  readonly count: number
  readonly isGreeting: boolean
  resolve(replies: readonly ParsedReply[]): void
  reject(error: HoldfastError): void
}

const pendingMax = 10_000

export function openSession(stream: Stream, onClose: () => void): Session {
  const pending: PendingRequest[] = []
  const encoder = new TextEncoder()
  let isClosed = false

  function end(reason: string): void {
    if (isClosed) return
    isClosed = true
    onClose()
    stream.destroy()
    const error = new OutcomeUnknownError(`the connection to memcached ended: ${reason}`)
    for (const request of pending.splice(0)) request.reject(error)
  }

  function onReply(reply: ParsedReply): void {
    const [request] = pending
    if (request === undefined) {
      end(`the server sent ${formatReply(reply)} without a request`)
    } else if (!request.isGreeting && /^(CLIENT_)?ERROR$/.test(reply.code)) {
      // The server may have read a value as a command, so later replies cannot be matched.
      end(`${formatReply(reply)}; expected memcached 1.6.13 or newer`)
    } else {
      request.replies.push(reply)
      if (request.replies.length !== request.count) return
      pending.shift()
      request.resolve(request.replies)
    }
  }

  stream.receive({
    data: replyParser(onReply, end),
    ended: () => end('the server closed it'),
    failed: (error) => end(errorMessage(error)),
  })

  return {
    end,
    request: (commands, isGreeting = false) =>
      new Promise((resolve, reject) => {
        if (isClosed) {
          reject(new UnavailableError('the connection to memcached has just ended'))
        } else if (pending.length >= pendingMax) {
          reject(new UnavailableError(`${pendingMax} requests are already waiting for memcached`))
        } else {
          pending.push({ replies: [], count: commands.length, isGreeting, resolve, reject })
          stream.write(encoder.encode(commands.map((command) => `${command}\r\n`).join('')))
        }
      }),
  }
}
