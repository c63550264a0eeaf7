/**
 * The state and buffers of one end of a simulated connection.
 */
import type { StreamReceiver } from '../../../core/runtime/network.ts'
import type { ExitKind, Incarnation } from '../machines/incarnation.ts'
import type { Draws } from '../seeded-random.ts'
import type { Message } from '../timeline/recorder.ts'

/** Bytes, or the end-of-stream marker. */
export type Segment = Uint8Array | 'end'

export interface StreamEnd {
  readonly owner: Incarnation
  readonly host: string
  readonly remote: string
  readonly draws: Draws
  peer: StreamEnd | undefined
  /** For the trace: `wire a>b`. */
  kind: string
  receiver: StreamReceiver | undefined
  /** What arrived in the kernel and was not yet handed to the process. */
  readonly inbox: Segment[]
  failure: Error | undefined
  flushing: boolean
  reading: boolean
  /** Whether this end has stopped sending and receiving. */
  over: boolean
  /** Whether the connection is half-open: a middlebox drops all of its segments. */
  silenced: boolean
  sentEnd: boolean
  gotEnd: boolean
  /** Bytes written that the peer has not read. */
  bufferedBytes: number
  readonly waiters: (() => void)[]
  lastArrivalUs: number
  /** Segments in transit, oldest first. Each arrival takes the first, which preserves the order. */
  travelling: { readonly segment: Segment; readonly record: Message | undefined }[]
  /** Segments sent over a cut link. They are retransmitted when the link is restored. */
  stalled: Segment[]
  /** The id of the current stall, or 0. It keeps an old timeout from failing a newer stall. */
  stall: number
  stalls: number
  ending: (death: ExitKind) => void
}

/** A fresh end, not joined to any other. */
export function streamEnd(
  owner: Incarnation,
  host: string,
  remote: string,
  draws: Draws,
): StreamEnd {
  return {
    owner,
    host,
    remote,
    draws,
    peer: undefined,
    kind: 'wire',
    receiver: undefined,
    inbox: [],
    failure: undefined,
    flushing: false,
    reading: true,
    over: false,
    silenced: false,
    sentEnd: false,
    gotEnd: false,
    bufferedBytes: 0,
    waiters: [],
    lastArrivalUs: 0,
    travelling: [],
    stalled: [],
    stall: 0,
    stalls: 0,
    ending: () => {},
  }
}
