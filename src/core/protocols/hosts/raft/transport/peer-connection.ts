/**
 * The outgoing connection to one peer. It dials on demand and redials with backoff. Raft retransmits lost messages, so the
 * link drops them while it is disconnected or its queue is full, and reports the peer as unreachable.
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

export interface PeerLink {
  send(message: Message): void
  /** Dials without a message, so that members pin each other's disk ids early. */
  connect(): void
  /** Shortens the backoff, because the peer has just connected to this member. */
  redialSoon(): void
  /** Call this periodically. It sends a ping, or closes the connection if the last one got no pong. */
  checkLiveness(): void
  readonly up: boolean
  close(): void
}

/** One frame of messages, at most; one larger message goes alone. */
const frameBytesTarget = 1_048_576
const redialMsMin = 20

export function peerLink(runtime: Runtime, options: PeerLinkOptions): PeerLink {
  const { peer, self, restMsMax } = options
  const ending = new AbortController()
  let state: 'idle' | 'dialling' | 'up' | 'resting' | 'closed' = 'idle'
  let current: Channel | undefined
  let queue: Message[] = []
  let queuedBytes = 0
  let scheduled = false
  let blocked = false
  let attempts = 0
  let pinged = false
  let addressIndex = 0
  let redialTimer: Timer | undefined

  function drop(error: Error): void {
    queue = []
    queuedBytes = 0
    options.unreachable(error)
  }

  function start(): void {
    state = 'dialling'
    runtime.tasks.spawn('raft-dial', async () => {
      try {
        const addresses = options.addresses()
        const target = addresses[addressIndex++ % Math.max(1, addresses.length)]
        if (target === undefined) throw new PeerError('silent', `no address of "${peer}" is known`)
        const purpose = 'log'
        const signal = ending.signal
        const call = { peer, target, address: options.address(), purpose, signal } as const
        onConnected(await dial(runtime, self, call), target)
      } catch (error) {
        onDisconnected(asError(error))
      }
    })
  }

  function onConnected(channel: Channel, target: string): void {
    state = 'up'
    addressIndex = 0
    current = channel
    pinged = false
    blocked = false
    channel.listen({
      frame(kind) {
        if (kind !== frameKinds.pong) throw new PeerError('malformed', `frame of kind ${kind}`)
        pinged = false
        // Only a pong resets the backoff, because a connection may open and fail immediately.
        attempts = 0
      },
      closed: (error) => onDisconnected(error ?? new PeerError('silent', `"${peer}" hung up`)),
    })
    options.connected(target)
    flush()
  }

  function onDisconnected(error: Error): void {
    if (state === 'closed') return
    current = undefined
    attempts += 1
    state = 'resting'
    const backoff = { baseMs: 2 * redialMsMin, capMs: restMsMax, jitter: 'equal' } as const
    const delayMs = backoffMs(backoff, runtime.random, 'raft-redial', attempts)
    redialTimer = runtime.timers.schedule(delayMs, () => {
      if (state !== 'resting') return
      if (options.isWanted()) start()
      else state = 'idle'
    })
    drop(error)
  }

  /** A minimum delay keeps two members with failing connections from redialing in a tight loop. */
  function redialSoon(): void {
    if (state !== 'up') addressIndex = 0
    if (state !== 'resting') return
    redialTimer?.cancel()
    redialTimer = runtime.timers.schedule(redialMsMin, () => {
      if (state === 'resting') start()
    })
  }

  function flush(): void {
    scheduled = false
    while (current !== undefined && queue.length > 0 && !blocked) {
      let bytes = 0
      let count = 0
      for (const message of queue) {
        bytes += estimateSize(message)
        if (count > 0 && bytes > frameBytesTarget) break
        count += 1
      }
      const batch = queue.splice(0, count)
      queuedBytes = queue.reduce((sum, message) => sum + estimateSize(message), 0)
      if (current.send(frameKinds.messages, encodeMessages(batch))) continue
      const waiting = current
      blocked = true
      void waiting.drained().then(() => {
        if (current !== waiting) return
        blocked = false
        flush()
      })
    }
  }

  function connect(): void {
    if (state === 'idle') start()
  }

  return {
    connect,
    redialSoon,
    get up() {
      return state === 'up'
    },
    send(message) {
      if (state === 'closed' || state === 'resting') return
      queue.push(message)
      queuedBytes += estimateSize(message)
      if (queuedBytes > options.queueBytesMax) {
        return drop(new PeerError('busy', `too much waits for "${peer}"`))
      }
      if (state === 'idle') return start()
      if (state !== 'up' || scheduled || blocked) return
      scheduled = true
      queueMicrotask(flush)
    },
    checkLiveness() {
      if (current === undefined || blocked) return
      if (pinged) return current.close(new PeerError('silent', `"${peer}" is silent`))
      pinged = true
      current.send(frameKinds.ping, encodeNumber(0))
    },
    close() {
      if (state === 'closed') return
      // The last messages may transfer leadership, so they are still sent.
      flush()
      state = 'closed'
      redialTimer?.cancel()
      ending.abort()
      current?.end()
      current = undefined
      queue = []
    },
  }
}
