/**
 * A client of a Paxos group. It tries the members in turn and follows redirects to the leader. A retried command keeps its
 * sequence number, so it is applied once.
 *
 * Calls run one at a time.
 */
import { ClosedError, OutcomeUnknownError, UnavailableError } from '../../../errors/errors.ts'
import { requireInteger, requireNumber } from '../../../options/arguments.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { encode } from './codec.ts'
import { parseResponse } from './message-shape.ts'
import type { ClientReply, ClientRequest } from './types.ts'

export interface PaxosClient extends AsyncDisposable {
  /**
   * Applies a command once. `command` has at most 16,384 bytes, so that it fits a datagram; `timeoutMs` is 1 to 600,000.
   * @throws {UnavailableError} No session could be opened, so nothing happened.
   * @throws {OutcomeUnknownError} The call timed out or the session expired. The command may be applied now or later.
   */
  command(command: Uint8Array, options: { readonly timeoutMs: number }): Promise<Uint8Array>
  /**
   * Runs a linearizable read.
   * @throws {UnavailableError} The call timed out.
   */
  question(question: Uint8Array, options: { readonly timeoutMs: number }): Promise<Uint8Array>
  /** Closes the connections. */
  close(): Promise<void>
}

export interface PaxosClientOptions {
  /** This client's own `host:port`; port 0 for any. */
  readonly address: string
  /** The addresses of the members. */
  readonly members: readonly string[]
  /**
   * How long to wait for a response before trying another member.
   * @defaultValue 500
   */
  readonly retryMs?: number
}

/** In base64 and JSON, with all around it, this fits a datagram of 65,507 bytes. */
const commandBytesMax = 16_384
const timeoutMsMax = 600_000

function requireValidCall(bytes: Uint8Array, timeoutMs: number): void {
  requireInteger('the size of a command', bytes.length, 0, commandBytesMax)
  requireNumber('timeoutMs', timeoutMs, 1, timeoutMsMax)
}

/** Connects to a Paxos group. The client retries each command until a member answers, and the command is applied once. */
export async function paxosClient(
  runtime: Runtime,
  { address, members, retryMs = 500 }: PaxosClientOptions,
): Promise<PaxosClient> {
  const { timers, clock, random } = runtime
  let onResponse: (response: ClientReply) => void = () => {}
  const socket = await runtime.network.bind(address, ({ bytes }) => {
    const response = parseResponse(bytes)
    if (response !== undefined) onResponse(response)
  })
  let target = Math.floor(random.fraction('paxos client') * members.length)
  let leader: string | undefined
  let session: string | undefined
  let sequence = 0
  let lastCall: Promise<unknown> = Promise.resolve()
  let isClosed = false

  /** The answer, or `undefined` if none came in time. */
  function exchange(request: ClientRequest, untilMs: number): Promise<ClientReply | undefined> {
    return new Promise((resolve) => {
      let timer = timers.schedule(0, () => {})
      const finish = (response: ClientReply | undefined): void => {
        timer.cancel()
        onResponse = () => {}
        resolve(response)
      }
      const send = (): void => {
        timer.cancel()
        const leftMs = untilMs - clock.monotonicMs()
        if (leftMs <= 0 || isClosed) {
          finish(undefined)
          return
        }
        socket.send(leader ?? members[target % members.length] ?? '', encode(request))
        timer = timers.schedule(Math.min(retryMs, leftMs), tryNextMember)
      }
      const tryNextMember = (): void => {
        leader = undefined
        target++
        send()
      }
      onResponse = (response) => {
        if (response.id !== request.id) return
        if (response.kind !== 'elsewhere') return finish(response)
        leader = response.address
        if (leader === undefined) target++
        timer.cancel()
        // Waits briefly, because the group may not have a leader yet.
        timer = timers.schedule(retryMs / 10, send)
      }
      send()
    })
  }

  const newId = (): string => random.id('paxos request')

  async function openSession(untilMs: number): Promise<string> {
    const response = await exchange({ kind: 'open', id: newId() }, untilMs)
    if (response?.kind !== 'opened') throw new UnavailableError('the group did not answer in time')
    sequence = 0
    return response.session
  }

  async function command(bytes: Uint8Array, untilMs: number): Promise<Uint8Array> {
    session ??= await openSession(untilMs)
    sequence++
    const id = newId()
    const response = await exchange({ kind: 'do', id, session, sequence, command: bytes }, untilMs)
    if (response?.kind === 'done') return response.answer
    session = undefined
    throw new OutcomeUnknownError('no answer in time: the command may be carried out, or not')
  }

  async function question(bytes: Uint8Array, untilMs: number): Promise<Uint8Array> {
    const response = await exchange({ kind: 'ask', id: newId(), question: bytes }, untilMs)
    if (response?.kind === 'done') return response.answer
    throw new UnavailableError('the group did not answer in time')
  }

  function serialize(work: (untilMs: number) => Promise<Uint8Array>, timeoutMs: number) {
    const done = lastCall.then(() => {
      if (isClosed) throw new ClosedError('the client is closed')
      return work(clock.monotonicMs() + timeoutMs)
    })
    lastCall = done.catch(() => undefined)
    return done
  }

  async function close(): Promise<void> {
    isClosed = true
    await socket.close()
  }

  return {
    async command(bytes, { timeoutMs }) {
      requireValidCall(bytes, timeoutMs)
      return serialize((untilMs) => command(bytes, untilMs), timeoutMs)
    },
    async question(bytes, { timeoutMs }) {
      requireValidCall(bytes, timeoutMs)
      return serialize((untilMs) => question(bytes, untilMs), timeoutMs)
    },
    close,
    [Symbol.asyncDispose]: close,
  }
}
