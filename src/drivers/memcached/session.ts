/**
 * One connection to memcached, on which replies come in the order of the commands.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import { type HoldfastError, OutcomeUnknownError, UnavailableError } from '../../errors.ts'
import type { ByteStream } from '../../runtime/network.ts'
import { type ParsedReply, replyParser, shownReply } from './replies.ts'

export type Stream = Pick<ByteStream, 'receive' | 'write' | 'destroy'>

export interface Session {
  /** @param isGreeting During the handshake, errors are returned as replies and do not close the connection. */
  ask(commands: readonly string[], isGreeting?: boolean): Promise<readonly ParsedReply[]>
  end(why: string): void
}

interface Question {
  readonly replies: ParsedReply[]
  readonly count: number
  readonly isGreeting: boolean
  resolve(replies: readonly ParsedReply[]): void
  reject(error: HoldfastError): void
}

const questionsMax = 10_000

export function openSession(stream: Stream, over: () => void): Session {
  const questions: Question[] = []
  const encoder = new TextEncoder()
  let isOver = false

  function end(why: string): void {
    if (isOver) return
    isOver = true
    over()
    stream.destroy()
    const error = new OutcomeUnknownError(`the connection to memcached ended: ${why}`)
    for (const question of questions.splice(0)) question.reject(error)
  }

  function answer(reply: ParsedReply): void {
    const [question] = questions
    if (question === undefined) {
      end(`the server sent ${shownReply(reply)} without a request`)
    } else if (!question.isGreeting && /^(CLIENT_)?ERROR$/.test(reply.code)) {
      // The server may have read a value as a command, so later replies cannot be matched.
      end(`${shownReply(reply)}; expected memcached 1.6.13 or newer`)
    } else if (question.replies.push(reply) === question.count) {
      questions.shift()
      question.resolve(question.replies)
    }
  }

  stream.receive({
    data: replyParser(answer, end),
    ended: () => end('the server closed it'),
    failed: (error) => end(errorMessage(error)),
  })

  return {
    end,
    ask: (commands, isGreeting = false) =>
      new Promise((resolve, reject) => {
        if (isOver) {
          reject(new UnavailableError('the connection to memcached has just ended'))
        } else if (questions.length >= questionsMax) {
          reject(new UnavailableError(`${questionsMax} requests are already waiting for memcached`))
        } else {
          questions.push({ replies: [], count: commands.length, isGreeting, resolve, reject })
          stream.write(encoder.encode(commands.map((command) => `${command}\r\n`).join('')))
        }
      }),
  }
}
