/**
 * The fallback from UDP to TCP, for each peer. Many firewalls pass only TCP. When datagrams to a peer stay unanswered,
 * messages take a stream and ask the peer to do likewise, because only one direction may be blocked. Some still go by UDP
 * as well, so its return is noticed. The protocols on datagrams tolerate duplicates.
 */

export interface Route {
  readonly datagram: boolean
  readonly stream: boolean
  /** No datagrams come from the peer, and it should be told. */
  readonly requestsStream: boolean
}

export interface DatagramFallback {
  route(address: string, nowMs: number): Route
  onDatagram(address: string): void
  onStream(address: string, nowMs: number, requestsStream: boolean): void
}

export interface FallbackEvents {
  /** The peer answers over TCP, and not over UDP. Once, until UDP works with all peers again. */
  blocked(address: string): void
  unblocked(address: string): void
}

interface Path {
  missedResponses: number
  sinceMs: number
  probedAtMs: number
  /** Since the last datagram. */
  firstStreamAtMs: number | undefined
  streamRequestedUntilMs: number
}

/** A reply gets no answer, so one or two unanswered datagrams mean nothing. */
const missedResponsesMin = 3
const silenceMs = 1_000
const probeEveryMs = 500
const streamRequestMs = 5_000
/** After a partition heals, a stream message may arrive shortly before a datagram. */
const confirmAfterMs = 3_000
const pathsMax = 4_096
const byDatagram: Route = { datagram: true, stream: false, requestsStream: false }

export function datagramFallback(events: FallbackEvents): DatagramFallback {
  const paths = new Map<string, Path>()
  const blocked = new Set<string>()

  function getPath(address: string): Path {
    const existing = paths.get(address)
    if (existing !== undefined) return existing
    const [oldest] = paths.keys()
    if (oldest !== undefined && paths.size >= pathsMax) {
      paths.delete(oldest)
      blocked.delete(oldest)
    }
    // Where one peer is behind a firewall, the next one probably is.
    const missedResponses = blocked.size > 0 ? missedResponsesMin : 0
    const never = Number.NEGATIVE_INFINITY
    const times = { sinceMs: never, probedAtMs: never, streamRequestedUntilMs: never }
    const path = { missedResponses, firstStreamAtMs: undefined, ...times }
    paths.set(address, path)
    return path
  }

  const isSilent = ({ missedResponses, sinceMs }: Path, nowMs: number): boolean =>
    missedResponses >= missedResponsesMin && nowMs - sinceMs >= silenceMs

  return {
    route(address, nowMs) {
      const path = getPath(address)
      const requestsStream = isSilent(path, nowMs)
      if (path.missedResponses === 0) path.sinceMs = nowMs
      path.missedResponses += 1
      if (!requestsStream && nowMs >= path.streamRequestedUntilMs) return byDatagram
      const datagram = nowMs - path.probedAtMs >= probeEveryMs
      if (datagram) path.probedAtMs = nowMs
      return { datagram, stream: true, requestsStream }
    },
    onDatagram(address) {
      const path = getPath(address)
      path.missedResponses = 0
      path.firstStreamAtMs = undefined
      const wasBlocked = blocked.delete(address)
      if (wasBlocked && blocked.size === 0) events.unblocked(address)
    },
    onStream(address, nowMs, requestsStream) {
      const path = getPath(address)
      if (requestsStream) path.streamRequestedUntilMs = nowMs + streamRequestMs
      if (!isSilent(path, nowMs) || blocked.has(address)) return
      path.firstStreamAtMs ??= nowMs
      if (nowMs - path.firstStreamAtMs < confirmAfterMs) return
      blocked.add(address)
      if (blocked.size === 1) events.blocked(address)
    },
  }
}
