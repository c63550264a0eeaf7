/**
 * How long an idle HTTP/1.1 connection may be reused. A request that crosses the server's close has an unknown outcome, so the
 * client gives the connection up first.
 */
import type { IncomingMessage } from 'node:http'

/** For a server that does not say. Gunicorn closes after two seconds. */
export const defaultIdleMs = 1_500
const idleMsMax = 600_000
/** TCP keepalive finds a peer that has vanished, and keeps a NAT from forgetting the connection. */
export const probeAfterMs = 30_000

/** The server's `Keep-Alive: timeout`, less a margin for latency and late timers. */
export function allowedIdleMs({ headers }: IncomingMessage): number {
  const hint = headers['keep-alive']
  const seconds = hint && /\btimeout=(\d+)/i.exec(String(hint))?.[1]
  if (!seconds) return defaultIdleMs
  const timeoutMs = Number(seconds) * 1_000
  const marginMs = timeoutMs <= 2_000 ? 500 : Math.max(1_000, timeoutMs / 10)
  return Math.min(idleMsMax, Math.max(0, timeoutMs - marginMs))
}

/**
 * @param allowedMs from `allowedIdleMs`.
 * @param respondedMs when the response began. The server may have been idle since then, if the body was read slowly.
 * @returns how long the connection, which has just become free, may be reused.
 */
export function idleMsLeft(allowedMs: number, respondedMs: number): number {
  return Math.max(Math.min(allowedMs, defaultIdleMs), respondedMs + allowedMs - performance.now())
}
