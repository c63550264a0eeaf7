/**
 * Credit-based flow control of one direction of one call. The writer spends credit on each frame and
 * stops when it has none; the reader gives it back when the application has taken the frame. A stream
 * that nobody reads therefore holds one window and one chunk, and holds up no other call.
 */
import type { RpcConnection } from '../connection.ts'

/** The credit of a stream with nothing unread. Part of the wire format. */
export const streamWindowBytes = 131_072

/** Tiny items cost memory, too, so each frame counts for more than its body. */
export function costOf(body: Uint8Array): number {
  return body.length + 64
}

/** Where the frames of a stream travel. */
export interface StreamAddress {
  readonly connection: Pick<RpcConnection, 'send'>
  /** The id of the call. */
  readonly id: number
}
