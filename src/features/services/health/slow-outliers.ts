/**
 * Detects an endpoint that is much slower than its peers. Each call is compared with the slowest recent calls of the peers,
 * so that a mix of cheap and costly calls ejects nobody.
 */
export interface Latency {
  /** It jumps to a slow call, and decays with each faster one. */
  peakMs: number
  measuredAtMs: number
  /** Consecutive slow calls that did not overlap. One pause delays all calls in flight, and must count once. */
  slowCalls: number
  /** When the last of them ended. Monotonic. */
  slowAtMs: number
}

const slowCallsMax = 5
const slowFactor = 3
const marginMs = 20
const peakDecay = 0.9

export function unknownLatency(): Latency {
  return {
    peakMs: 0,
    measuredAtMs: Number.NEGATIVE_INFINITY,
    slowCalls: 0,
    slowAtMs: Number.NEGATIVE_INFINITY,
  }
}

/**
 * @param call one that its caller has abandoned can show that the endpoint is slow, but not that it is fast.
 * @returns the reason for an ejection, if one is due.
 */
export function recordLatency(
  state: Latency,
  call: { readonly tookMs: number; readonly nowMs: number; readonly isAbandoned: boolean },
  peers: () => readonly Latency[],
): string | undefined {
  const { tookMs, nowMs, isAbandoned } = call
  state.peakMs = Math.max(tookMs, state.peakMs * peakDecay)
  state.measuredAtMs = nowMs
  // Each slow call needs a new measurement of a peer, because all endpoints may have become slow.
  const fresh =
    tookMs > marginMs
      ? peers().filter(({ measuredAtMs }) => measuredAtMs > state.slowAtMs)
      : [state]
  const usualMs = fresh.map(({ peakMs }) => peakMs).sort((a, b) => a - b)[(fresh.length - 1) >> 1]
  if (usualMs === undefined) return undefined
  if (tookMs <= usualMs * slowFactor + marginMs) {
    if (!isAbandoned) state.slowCalls = 0
    return undefined
  }
  if (nowMs - tookMs < state.slowAtMs) return undefined
  state.slowAtMs = nowMs
  if (++state.slowCalls < slowCallsMax) return undefined
  return `slow: ${Math.round(tookMs)} ms a call, while others take ${Math.ceil(usualMs)} ms`
}
