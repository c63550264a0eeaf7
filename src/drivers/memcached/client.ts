/**
 * memcached client for the meta commands (memcached 1.6 and later), which can delete an item only if it is still the one
 * that was read. One connection, on which answers come in the order of the questions.
 *
 * Ours, because no client on npm can serve a lock: `memjs` has no compare-and-set, `memcache` drops the ids that it needs,
 * and `memcached` runs the program `ping` when a server is away, which ends the process where there is none.
 */

import { errorMessage } from '../../errors/describe-error.ts'
import {
  ClosedError,
  type HoldfastError,
  InvalidArgumentError,
  isHoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../errors.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import type { ByteStream } from '../../runtime/network.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { answerWithin } from '../shared/answer-within.ts'
import { processHold } from '../shared/connection/process-hold.ts'
import { addressesOf, connectionUrl, noClientError } from '../shared/connection/url.ts'
import { shownServer } from '../shared/credentials.ts'

export interface Reply {
  /** `HD`: done. `VA`: a value. `EN`, `NF`: no such item. `NS`: not stored. `EX`: it has changed. */
  readonly code: string
  /** Such as `c17`, the id for compare-and-set, and `t30`, the seconds that are left. */
  readonly flags: readonly string[]
  readonly value: string
  /**
   * Which connection it came on. A restarted server counts its compare-and-set ids from 1 again, so that an old id can be
   * that of somebody else's item: an id holds for one connection.
   */
  readonly session: number
}

export interface MemcachedConnection {
  /**
   * Sends commands of ASCII together, and gives a reply for each.
   * @param session sends nothing, and gives no reply, if that connection has ended.
   * @throws {UnavailableError} nothing was sent. @throws {OutcomeUnknownError} no answer came.
   */
  ask(commands: readonly string[], session?: number): Promise<readonly Reply[]>
  close(): void
}

interface Question {
  readonly replies: Reply[]
  readonly count: number
  resolve(replies: readonly Reply[]): void
  reject(error: HoldfastError): void
}

const connectWithinMs = 2_000
const answerWithinMs = 5_000
const questionsMax = 10_000

export function memcachedConnection(
  address: string,
  { network, timers }: Pick<Runtime, 'network' | 'timers'>,
): MemcachedConnection {
  const hold = processHold(timers)
  const connected = openOnce(connect)
  let closed = false
  let sessions = 0

  async function connect(): Promise<Session> {
    const stream = await network.connect(address, { timeoutMs: connectWithinMs, background: true })
    sessions += 1
    return openSession(stream, sessions, () => connected.forget())
  }

  return {
    async ask(commands, session) {
      if (closed) throw new ClosedError('the connection to memcached was closed')
      const current = await connected()
      if (session !== undefined && session !== current.number) return []
      const giveUp = (): void => current.end('the server stopped responding')
      const asked = current.ask(commands)
      return answerWithin(timers, answerWithinMs, hold.during(asked), giveUp).catch((cause) => {
        throw isHoldfastError(cause)
          ? cause
          : new OutcomeUnknownError('memcached did not answer', { cause })
      })
    },
    close() {
      closed = true
      void connected.settled().then((current) => current?.end('it was closed'))
    },
  }
}

interface Session {
  readonly number: number
  ask(commands: readonly string[]): Promise<readonly Reply[]>
  end(why: string): void
}

function openSession(stream: ByteStream, number: number, over: () => void): Session {
  const questions: Question[] = []
  const [encoder, decoder] = [new TextEncoder(), new TextDecoder('latin1')]
  let received = ''
  let isOver = false

  function end(why: string): void {
    if (isOver) return
    isOver = true
    over()
    stream.destroy()
    const error = new OutcomeUnknownError(`the connection to memcached ended: ${why}`)
    for (const question of questions.splice(0)) question.reject(error)
  }
  function answer(reply: Reply): void {
    const [question] = questions
    if (!question) {
      end('the server sent an unexpected response')
      return
    }
    question.replies.push(reply)
    if (question.replies.length < question.count) return
    questions.shift()
    question.resolve(question.replies)
  }
  stream.receive({
    data(bytes) {
      received += decoder.decode(bytes)
      for (let found = nextReply(received); found; found = nextReply(received)) {
        received = received.slice(found.length)
        if (/ERROR$/.test(found.reply.code)) {
          end(`${found.reply.code} ${found.reply.flags.join(' ')}`)
          return
        }
        answer({ ...found.reply, session: number })
      }
    },
    ended: () => end('the server closed it'),
    failed: (error) => end(errorMessage(error)),
  })

  return {
    number,
    end,
    ask: (commands) =>
      new Promise((resolve, reject) => {
        if (isOver) {
          reject(new UnavailableError('the connection to memcached has just ended'))
        } else if (questions.length >= questionsMax) {
          reject(new UnavailableError(`${questionsMax} requests are already waiting for memcached`))
        } else {
          questions.push({ replies: [], count: commands.length, resolve, reject })
          stream.write(encoder.encode(commands.map((command) => `${command}\r\n`).join('')))
        }
      }),
  }
}

/** What follows the letter: `17` of `c17`. */
export function flagOf({ flags }: Reply, letter: string): string {
  return flags.find((one) => one.startsWith(letter))?.slice(1) ?? ''
}

/** @returns nothing while a part of it is still on its way. */
function nextReply(
  received: string,
): { readonly reply: Omit<Reply, 'session'>; readonly length: number } | undefined {
  const lineEnd = received.indexOf('\r\n')
  if (lineEnd < 0) return undefined
  const [code = '', ...flags] = received.slice(0, lineEnd).split(' ')
  const start = lineEnd + 2
  if (code !== 'VA') return { reply: { code, flags, value: '' }, length: start }
  const end = start + Number(flags.shift())
  if (received.length < end + 2) return undefined
  return { reply: { code, flags, value: received.slice(start, end) }, length: end + 2 }
}

/** @returns `host:port`. @throws {InvalidArgumentError} */
export function addressOf(given: string): string {
  const example = 'host:port, such as "cache-1:11211", or memcached://cache-1:11211'
  if (typeof given !== 'string') throw noClientError('address of memcached()', given, example)
  const text = given.trim()
  if (/^[^\s/@]{1,255}:\d{1,5}$/.test(text)) return text
  if (!text.includes('://')) {
    throw new InvalidArgumentError(
      `address of memcached() is ${shownServer(given)}; expected ${example}`,
    )
  }
  const rules = { schemes: ['memcached', 'memcache'], path: /^\/?$/, parameters: [] }
  const url = connectionUrl(text, { driver: 'memcached()', example, ...rules })
  if (url.user === undefined && url.password === undefined) return addressesOf(url, 11211).join()
  throw new InvalidArgumentError(
    'the URL of memcached() has a login; expected none: this driver does not support SASL',
  )
}
