/**
 * Links between peers: one outgoing connection for each address, made when there is something to send, which carries frames
 * one way. An empty frame is a ping. A link whose ping stays unanswered is replaced, because TCP may take minutes to
 * notice that a partition has ended.
 */
import { CorruptDataError } from '../../errors/errors.ts'
import { frameReader } from '../../runtime/framing/frame-reader.ts'
import type { ByteStream, StreamOptions } from '../../runtime/network.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { settledWithin } from '../../runtime/sleep.ts'

export interface LinkOptions {
  readonly security: Pick<StreamOptions, 'tls' | 'serverName'>
  readonly receive: (body: Uint8Array, remote: string) => void
  readonly unreachable: (address: string, error: unknown) => void
  readonly connected: (address: string) => void
  readonly refused: (remote: string, error: unknown) => void
}

interface Link {
  readonly dropping: AbortController
  stream?: ByteStream
  /** Resolves when the connection has ended, or could not be made. */
  closed?: Promise<void>
  waiting: Uint8Array[]
  waitingBytes: number
  /** A flush is due, or the stream is not there yet, or is full. */
  isBusy: boolean
  usedAtMs: number
  pingedAtMs: number
  /** Infinite while no ping is unanswered. */
  pongDueAtMs: number
  bytesSincePing: number
}

/** 16 MiB, also when encrypted. */
export const frameBytesMax = 24_000_000
/** Further frames for this peer are dropped. */
const waitingBytesMax = 16_777_216
/** The limit for each direction. The oldest connection is closed to make room. */
const connectionsMax = 2_048
const responseTimeoutMs = 3_000
const pingEveryMs = 1_000
/** A ping waits behind what was written before it, on a network that may be this slow. */
const bytesPerMsMin = 1_000
/** Frames wait this long for the next attempt to connect. */
const redialMs = 100
const idleMs = 60_000
const closeMs = 500

export class Links {
  readonly #runtime: Runtime
  readonly #options: LinkOptions
  readonly #outgoing = new Map<string, Link>()
  /** Maps each incoming stream to the time when it last received bytes. */
  readonly #incoming = new Map<ByteStream, number>()
  #isClosing = false
  #sweptAtMs = Number.NEGATIVE_INFINITY

  constructor(runtime: Runtime, options: LinkOptions) {
    this.#runtime = runtime
    this.#options = options
  }

  send(address: string, body: Uint8Array): void {
    if (this.#isClosing) return
    const nowMs = this.#runtime.clock.monotonicMs()
    this.#sweep(nowMs)
    const existing = this.#outgoing.get(address)
    if (existing !== undefined && nowMs > existing.pongDueAtMs) this.#drop(address, existing)
    const link = this.#outgoing.get(address) ?? this.#open(address)
    link.usedAtMs = nowMs
    if (link.waitingBytes > waitingBytesMax) return
    link.waiting.push(body)
    link.waitingBytes += body.length
    if (link.isBusy) return
    link.isBusy = true
    this.#runtime.timers.defer(() => this.#flush(link))
  }

  accept(stream: ByteStream): void {
    const { clock } = this.#runtime
    const { security, receive, refused } = this.#options
    const hangUp = (error?: unknown): void => {
      if (error !== undefined) refused(stream.remote, error)
      this.#hangUp(stream)
    }
    if (this.#isClosing) return void hangUp()
    if (security.tls && !stream.peerNames?.includes(security.serverName ?? '')) {
      return void hangUp(`its certificate lacks the subjectAltName DNS:${security.serverName}`)
    }
    const [oldest] = this.#incoming.keys()
    if (oldest !== undefined && this.#incoming.size >= connectionsMax) this.#hangUp(oldest)
    this.#incoming.set(stream, clock.monotonicMs())
    const reader = frameReader({
      lengthBytes: 4,
      bodyBytesMax: () => frameBytesMax,
      tooLong: (length, max) =>
        new CorruptDataError(`a frame has ${length} bytes; expected at most ${max}`),
      accept(body) {
        if (body.length > 0) return receive(body, stream.remote)
        // A peer that sends pings and reads no pongs would fill this process's memory.
        const hasRoom = stream.write(new Uint8Array(1))
        if (!hasRoom) hangUp()
      },
    })
    stream.receive({
      data: (bytes) => {
        if (clock.wallMs() > (stream.peerValidUntilMs ?? Infinity)) return hangUp()
        this.#incoming.set(stream, clock.monotonicMs())
        try {
          reader.push(bytes)
        } catch (error) {
          hangUp(error)
        }
      },
      ended: () => hangUp(),
      failed: () => hangUp(),
    })
  }

  async close(): Promise<void> {
    this.#isClosing = true
    const links = [...this.#outgoing.values()]
    for (const link of links) if (!link.isBusy) this.#flush(link)
    await settledWithin(
      this.#runtime.timers,
      closeMs,
      Promise.all(links.map(({ closed }) => closed)),
    )
    for (const [address, link] of this.#outgoing) this.#drop(address, link)
    for (const stream of this.#incoming.keys()) this.#hangUp(stream)
  }

  #open(address: string): Link {
    const [oldest] = this.#outgoing
    if (oldest !== undefined && this.#outgoing.size >= connectionsMax) this.#drop(...oldest)
    const link: Link = {
      dropping: new AbortController(),
      waiting: [],
      waitingBytes: 0,
      isBusy: true,
      usedAtMs: 0,
      pingedAtMs: -Infinity,
      pongDueAtMs: Infinity,
      bytesSincePing: 0,
    }
    this.#outgoing.set(address, link)
    link.closed = this.#connect(address, link)
    return link
  }

  /** After a failure it drops the waiting frames, and dials again only if new ones have come by `redialMs`. */
  async #connect(address: string, link: Link): Promise<void> {
    const { network, timers } = this.#runtime
    const { signal } = link.dropping
    const isCurrent = (): boolean => this.#outgoing.get(address) === link
    try {
      const { security } = this.#options
      const stream = await network.connect(address, {
        ...security,
        timeoutMs: responseTimeoutMs,
        signal,
      })
      link.stream = stream
      this.#options.connected(address)
      if (isCurrent()) await this.#pump(link, stream)
      this.#drop(address, link)
    } catch (error) {
      if (this.#isClosing) return
      this.#options.unreachable(address, error)
      link.waiting = []
      link.waitingBytes = 0
      const redial = (): void => {
        if (isCurrent() && link.waiting.length > 0) link.closed = this.#connect(address, link)
        else this.#drop(address, link)
      }
      timers.schedule(redialMs, redial, { background: true })
    }
  }

  /** Sends the waiting frames, and resolves when the connection ends. The receiver sends nothing but one byte for each ping. */
  #pump(link: Link, stream: ByteStream): Promise<unknown> {
    return new Promise((resolve) => {
      const pong = (): void => {
        link.pongDueAtMs = Infinity
      }
      stream.receive({ data: pong, ended: () => resolve(undefined), failed: resolve })
      this.#flush(link)
    })
  }

  /** Writes all queued frames as one buffer. */
  #flush(link: Link): void {
    const { stream, waiting } = link
    if (stream === undefined) return
    const nowMs = this.#runtime.clock.monotonicMs()
    link.bytesSincePing += link.waitingBytes
    if (link.pongDueAtMs === Infinity && nowMs - link.pingedAtMs >= pingEveryMs) {
      waiting.push(new Uint8Array(0))
      link.pingedAtMs = nowMs
      link.pongDueAtMs = nowMs + responseTimeoutMs + link.bytesSincePing / bytesPerMsMin
      link.bytesSincePing = 0
    }
    const hasRoom = waiting.length === 0 || stream.write(encodeFrames(waiting, link.waitingBytes))
    link.isBusy = !hasRoom
    link.waiting = []
    link.waitingBytes = 0
    if (this.#isClosing) stream.end()
    else if (link.isBusy) {
      this.#runtime.tasks.spawn('link to a peer', async () => {
        await stream.drained()
        this.#flush(link)
      })
    }
  }

  #drop(address: string, link: Link): void {
    if (this.#outgoing.get(address) === link) this.#outgoing.delete(address)
    link.dropping.abort()
    link.stream?.destroy()
    delete link.stream
  }

  #hangUp(stream: ByteStream): void {
    this.#incoming.delete(stream)
    stream.destroy()
  }

  /** The sender gives up an idle connection before the receiver does, so that no frame meets a closed one. */
  #sweep(nowMs: number): void {
    if (nowMs - this.#sweptAtMs < idleMs) return
    this.#sweptAtMs = nowMs
    for (const [address, link] of this.#outgoing) {
      if (nowMs - link.usedAtMs > idleMs) this.#drop(address, link)
    }
    for (const [stream, receivedAtMs] of this.#incoming) {
      if (nowMs - receivedAtMs > 3 * idleMs) this.#hangUp(stream)
    }
  }
}

function encodeFrames(bodies: readonly Uint8Array[], bodyBytes: number): Uint8Array {
  const frames = new Uint8Array(bodyBytes + 4 * bodies.length)
  const view = new DataView(frames.buffer)
  let at = 0
  for (const body of bodies) {
    view.setUint32(at, body.length)
    frames.set(body, at + 4)
    at += 4 + body.length
  }
  return frames
}
