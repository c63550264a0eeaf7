/**
 * A pool of HTTP/2 connections to endpoints: one for each address, and more when its limit of streams is reached.
 */
import { type ClientHttp2Session, connect } from 'node:http2'
import type { Dialer } from './dialer.ts'
import { pingWhenQuiet } from './keepalive.ts'

export interface SessionLease {
  /** Resolves when the endpoint has sent its settings, so that no request goes to a server that lacks HTTP/2. */
  readonly session: Promise<ClientHttp2Session>
  /** A response has begun, which shows that the connection is alive. */
  onResponse(): void
  /** Whether a GOAWAY has said that the stream with this id was not processed. */
  isPastGoAway(streamId: number): boolean
  /** Whether the endpoint's settings, which came after this lease, leave no stream for it. */
  isOverLimit(): boolean
  /** Later requests get another connection. */
  retire(): void
  /** Call it once. */
  release(): void
}

interface PooledSession {
  readonly session: ClientHttp2Session
  readonly ready: Promise<ClientHttp2Session>
  streams: number
  streamsMax: number
  responses: number
  /** It gets no new streams. */
  isRetired: boolean
  lastStreamId?: number
  idle?: NodeJS.Timeout
}

/** The least that RFC 9113 recommends, until the endpoint has named its own. */
const streamsMaxAssumed = 100
const idleMs = 30_000

export class SessionPool {
  readonly #dialer: Dialer
  readonly #byAddress = new Map<string, Set<PooledSession>>()
  #isClosed = false
  /** For new connections: the limit of the last one. */
  #streamsMax = streamsMaxAssumed
  readonly scheme: string

  constructor(dialer: Dialer) {
    this.#dialer = dialer
    this.scheme = dialer.isSecure ? 'https' : 'http'
  }

  /** @throws {InvalidArgumentError} the address is malformed. */
  lease(address: string): SessionLease {
    const pooled =
      [...(this.#byAddress.get(address) ?? [])].find(hasCapacity) ?? this.#open(address)
    const { responses } = pooled
    clearTimeout(pooled.idle)
    const position = ++pooled.streams
    return {
      session: pooled.ready,
      onResponse: () => void pooled.responses++,
      isPastGoAway: (streamId) => streamId > (pooled.lastStreamId ?? streamId),
      isOverLimit: () => position > Math.max(1, pooled.streamsMax),
      retire: () => {
        pooled.isRetired = true
      },
      release: () => {
        // No response has arrived while this request waited. A dead connection would otherwise get every later request until
        // TCP times out.
        if (pooled.responses === responses) pooled.isRetired = true
        pooled.streams -= 1
        if (pooled.streams > 0) return
        const end = (): void => pooled.session.destroy()
        pooled.idle = setTimeout(end, pooled.isRetired || this.#isClosed ? 0 : idleMs).unref()
      },
    }
  }

  /** Closes each connection when its streams have ended. */
  close(): void {
    this.#isClosed = true
    for (const sessions of this.#byAddress.values()) {
      for (const { session, streams } of sessions) if (streams === 0) session.destroy()
    }
  }

  #open(address: string): PooledSession {
    const socket = this.#dialer.dial(address, 'h2')
    const session = connect(`${this.scheme}://endpoint`, {
      createConnection: () => socket,
      settings: { enablePush: false },
      // In MB. With the default of 10, Node resets streams when many slow uploads are buffered.
      maxSessionMemory: 1_024,
    })
    const ready = new Promise<ClientHttp2Session>((resolve, reject) => {
      const fail = (cause?: unknown): void =>
        reject(new Error('no HTTP/2 connection to the endpoint', cause ? { cause } : {}))
      // Later errors reach the streams, which report them.
      session.on('error', fail).on('close', fail)
      session.on('remoteSettings', ({ maxConcurrentStreams = streamsMaxAssumed }) => {
        pooled.streamsMax = maxConcurrentStreams
        this.#streamsMax = Math.min(streamsMaxAssumed, maxConcurrentStreams)
        resolve(session)
      })
    })
    const pooled: PooledSession = {
      session,
      ready,
      streams: 0,
      streamsMax: this.#streamsMax,
      responses: 0,
      isRetired: false,
    }
    const sessions = this.#byAddress.get(address) ?? new Set()
    this.#byAddress.set(address, sessions.add(pooled))
    pingWhenQuiet(session)
    session.on('goaway', (_, lastStreamId) => {
      pooled.lastStreamId = lastStreamId
    })
    session.on('close', () => {
      clearTimeout(pooled.idle)
      sessions.delete(pooled)
      if (sessions.size === 0) this.#byAddress.delete(address)
    })
    // Node ends the socket of a destroyed session gracefully, which an endpoint that hangs never completes.
    socket.on('finish', () => socket.destroy())
    return pooled
  }
}

function hasCapacity({ session, streams, streamsMax, isRetired }: PooledSession): boolean {
  return !isRetired && !session.closed && !session.destroyed && streams < streamsMax
}
