/**
 * The outgoing connection to one peer. It dials on demand and redials with backoff. Raft retransmits lost messages, so the
 * link drops them while it is disconnected or its queue is full, and reports the peer as unreachable.
 *
 *   idle       No connection is wanted yet. `send` or `connect` begins to dial.
 *   dialling   Messages are queued. Each attempt takes the next address.
 *   up         The queue is flushed once in each tick, unless the stream is full.
 *   resting    The backoff after a failure. Messages are dropped. It then dials again if the peer is a member, or becomes idle.
 *   closed     For good.
 */
import { asError } from '../../../../errors/describe-error.ts'
import { backoffMs } from '../../../../runtime/backoff.ts'
import type { Timer } from '../../../../runtime/clock.ts'
import type { Runtime } from '../../../../runtime/runtime.ts'
import type { MemberId } from '../../../raft/log/entry.ts'
import type { Message } from '../../../raft/message.ts'
import type { Channel } from './channel.ts'
import { encodeMessages, estimateSize } from './message-codec.ts'
import { PeerError } from './peer-error.ts'
import { dial, type LocalPeer } from './peer-handshake.ts'
import { encodeNumber, frameKinds } from './wire-format.ts'

export interface PeerLinkOptions {
  readonly peer: MemberId
  readonly self: LocalPeer
  /** Where the peer may be, the likeliest first. */
  addresses(): readonly string[]
  /** This member's advertised address. */
  address(): string
  /** Bytes that may wait, at most. */
  readonly queueBytesMax: number
  /** The longest pause between two attempts. */
  readonly restMsMax: number
  /** Messages in flight may have been lost. */
  unreachable(error: Error): void
  connected(address: string): void
  /** Whether to reconnect even when there is nothing to send. */
  isWanted(): boolean
}

/** One frame of messages, at most; one larger message goes alone. */
const frameBytesTarget = 1_048_576
const redialMsMin = 20

export class PeerLink {
  readonly #runtime: Runtime
  readonly #options: PeerLinkOptions
  readonly #peer: string
  readonly #ending = new AbortController()
  #state: 'idle' | 'dialling' | 'up' | 'resting' | 'closed' = 'idle'
  #current: Channel | undefined
  #queue: Message[] = []
  #queuedBytes = 0
  #isFlushScheduled = false
  #isStreamFull = false
  #attempts = 0
  #isAwaitingPong = false
  #addressIndex = 0
  #redialTimer: Timer | undefined

  constructor(runtime: Runtime, options: PeerLinkOptions) {
    this.#runtime = runtime
    this.#options = options
    this.#peer = options.peer
  }

  /** Dials without a message, so that members pin each other's disk ids early. */
  connect(): void {
    if (this.#state === 'idle') this.#start()
  }

  /**
   * Shortens the backoff, because the peer has just connected to this member. A minimum delay keeps two members with failing
   * connections from redialing in a tight loop.
   */
  redialSoon(): void {
    if (this.#state !== 'up') this.#addressIndex = 0
    if (this.#state !== 'resting') return
    this.#redialTimer?.cancel()
    this.#redialTimer = this.#runtime.timers.schedule(redialMsMin, () => {
      if (this.#state === 'resting') this.#start()
    })
  }

  get up(): boolean {
    return this.#state === 'up'
  }

  send(message: Message): void {
    if (this.#state === 'closed' || this.#state === 'resting') return
    this.#queue.push(message)
    this.#queuedBytes += estimateSize(message)
    if (this.#queuedBytes > this.#options.queueBytesMax) {
      this.#drop(new PeerError('busy', `too much waits for "${this.#peer}"`))
      return
    }
    if (this.#state === 'idle') {
      this.#start()
      return
    }
    if (this.#state !== 'up' || this.#isFlushScheduled || this.#isStreamFull) return
    this.#isFlushScheduled = true
    queueMicrotask(() => this.#flush())
  }

  /** Call this periodically. It sends a ping, or closes the connection if the last one got no pong. */
  checkLiveness(): void {
    if (this.#current === undefined || this.#isStreamFull) return
    if (this.#isAwaitingPong) {
      this.#current.close(new PeerError('silent', `"${this.#peer}" is silent`))
      return
    }
    this.#isAwaitingPong = true
    this.#current.send(frameKinds.ping, encodeNumber(0))
  }

  close(): void {
    if (this.#state === 'closed') return
    // The last messages may transfer leadership, so they are still sent.
    this.#flush()
    this.#state = 'closed'
    this.#redialTimer?.cancel()
    this.#ending.abort()
    this.#current?.end()
    this.#current = undefined
    this.#queue = []
  }

  #drop(error: Error): void {
    this.#queue = []
    this.#queuedBytes = 0
    this.#options.unreachable(error)
  }

  #start(): void {
    this.#state = 'dialling'
    this.#runtime.tasks.spawn('raft-dial', async () => {
      try {
        const addresses = this.#options.addresses()
        const target = addresses[this.#addressIndex++ % Math.max(1, addresses.length)]
        if (target === undefined)
          throw new PeerError('silent', `no address of "${this.#peer}" is known`)
        const purpose = 'log'
        const signal = this.#ending.signal
        const call = {
          peer: this.#peer,
          target,
          address: this.#options.address(),
          purpose,
          signal,
        } as const
        this.#onConnected(await dial(this.#runtime, this.#options.self, call), target)
      } catch (error) {
        this.#onDisconnected(asError(error))
      }
    })
  }

  #onConnected(channel: Channel, target: string): void {
    this.#state = 'up'
    this.#addressIndex = 0
    this.#current = channel
    this.#isAwaitingPong = false
    this.#isStreamFull = false
    channel.listen({
      frame: (kind) => {
        if (kind !== frameKinds.pong) throw new PeerError('malformed', `frame of kind ${kind}`)
        this.#isAwaitingPong = false
        // Only a pong resets the backoff, because a connection may open and fail immediately.
        this.#attempts = 0
      },
      closed: (error) =>
        this.#onDisconnected(error ?? new PeerError('silent', `"${this.#peer}" hung up`)),
    })
    this.#options.connected(target)
    this.#flush()
  }

  #onDisconnected(error: Error): void {
    if (this.#state === 'closed') return
    this.#current = undefined
    this.#attempts += 1
    this.#state = 'resting'
    const backoff = {
      baseMs: 2 * redialMsMin,
      capMs: this.#options.restMsMax,
      jitter: 'equal',
    } as const
    const delayMs = backoffMs(backoff, this.#runtime.random, 'raft-redial', this.#attempts)
    this.#redialTimer = this.#runtime.timers.schedule(delayMs, () => {
      if (this.#state !== 'resting') return
      if (this.#options.isWanted()) this.#start()
      else this.#state = 'idle'
    })
    this.#drop(error)
  }

  #flush(): void {
    this.#isFlushScheduled = false
    while (this.#current !== undefined && this.#queue.length > 0 && !this.#isStreamFull) {
      let bytes = 0
      let count = 0
      for (const message of this.#queue) {
        bytes += estimateSize(message)
        if (count > 0 && bytes > frameBytesTarget) break
        count += 1
      }
      const batch = this.#queue.splice(0, count)
      this.#queuedBytes = this.#queue.reduce((sum, message) => sum + estimateSize(message), 0)
      if (this.#current.send(frameKinds.messages, encodeMessages(batch))) continue
      const waiting = this.#current
      this.#isStreamFull = true
      void waiting.drained().then(() => {
        if (this.#current !== waiting) return
        this.#isStreamFull = false
        this.#flush()
      })
    }
  }
}
