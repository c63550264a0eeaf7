/**
 * HTTP/2 keepalive. A gRPC stream may be quiet for hours, and pings on its connection show that the peer is still there.
 */
import type { Http2Session, Http2Stream } from 'node:http2'

/** gRPC servers close a connection that pings more often than every five minutes. */
const pingAfterMs = 310_000
const pongWithinMs = 20_000
/** Bounds the work that a flood of pings causes. */
const refreshEveryMs = 25
/** The streams that pings keep open, each with its idle timeout. */
const kept = new WeakMap<Http2Session, Map<Http2Stream, number>>()

/** A ping of the client restarts the idle timeout of this stream, unless the client has stopped reading it. */
export function keepOpenWhilePinged(stream: Http2Stream, idleMs: number): void {
  const { session } = stream
  if (session === undefined) return
  const streams = kept.get(session) ?? followPings(session)
  streams.set(stream, idleMs)
  stream.on('close', () => streams.delete(stream))
}

function followPings(session: Http2Session): Map<Http2Stream, number> {
  const streams = new Map<Http2Stream, number>()
  let nextMs = 0
  kept.set(session, streams)
  session.on('ping', () => {
    if (performance.now() < nextMs) return
    nextMs = performance.now() + refreshEveryMs
    for (const [stream, idleMs] of streams) if (!stream.writableNeedDrain) stream.setTimeout(idleMs)
  })
  return streams
}

/** Pings the client in place of an idle timeout. */
export function keepOpenWhileAnswered(stream: Http2Stream): void {
  const { session } = stream
  if (session === undefined) return
  kept.get(session)?.delete(stream)
  stream.setTimeout(0)
  const timer = setInterval(requirePong, 30_000, session).unref()
  stream.on('close', () => clearInterval(timer))
}

/** Otherwise a client's pings would keep its stream to a frozen endpoint open for ever. */
export function pingWhenQuiet(session: Http2Session): void {
  session.on('timeout', () => requirePong(session)).setTimeout(pingAfterMs)
}

const pinging = new WeakSet<Http2Session>()

function requirePong(session: Http2Session): void {
  // Node sends no ping after a GOAWAY.
  if (session.closed || session.destroyed || pinging.has(session)) return
  pinging.add(session)
  const fail = (): void => session.destroy(new Error('the peer did not answer a ping'))
  const timer = setTimeout(fail, pongWithinMs).unref()
  session.ping(() => {
    clearTimeout(timer)
    pinging.delete(session)
    // Node does not count a pong as activity.
    const { timeout = pingAfterMs } = session as { timeout?: number }
    session.setTimeout(timeout)
  })
}
