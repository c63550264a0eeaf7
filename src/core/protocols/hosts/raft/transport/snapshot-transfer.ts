/**
 * Transfers a snapshot on its own stream, so that log replication continues. The receiver acknowledges its position at the
 * start and after each chunk, which provides resumption, flow control and liveness.
 */

import type { Timers } from '../../../../runtime/clock.ts'
import type { SnapshotMark } from '../../../raft/log/entry.ts'
import type { RaftStorage, SnapshotReceiver, StoredSnapshot } from '../storage/types.ts'
import type { Channel } from './channel.ts'
import { PeerError } from './peer-error.ts'
import {
  decodeNumber,
  decodeOffer,
  decodePiece,
  encodeNumber,
  encodeOffer,
  encodePiece,
  frameKinds,
  pieceBytes,
  type SnapshotOffer,
} from './wire-format.ts'

/** Pieces that may be on their way unacknowledged. */
const windowPieces = 8

/**
 * Resolves when the receiver has stored the snapshot or does not need it.
 * @throws If the connection fails or times out.
 */
export async function sendSnapshot(
  timers: Timers,
  link: Channel,
  snapshot: StoredSnapshot,
  term: number,
  silentMs: number,
): Promise<void> {
  const frames = frameQueue(timers, link, silentMs)
  try {
    const { mark, sizeBytes } = snapshot
    link.send(frameKinds.snapshotOffer, encodeOffer({ term, mark, sizeBytes }))
    let frame = await frames.next()
    if (frame.kind === frameKinds.snapshotDone) return
    let acknowledged = decodeAckedPosition(frame)
    let position = acknowledged
    while (position < sizeBytes) {
      while (position - acknowledged >= windowPieces * pieceBytes)
        acknowledged = decodeAckedPosition(await frames.next())
      const bytes = await snapshot.readAt(position, Math.min(pieceBytes, sizeBytes - position))
      link.send(frameKinds.snapshotPiece, encodePiece(position, bytes))
      position += bytes.length
    }
    link.send(frameKinds.snapshotEnd, encodeNumber(sizeBytes))
    do frame = await frames.next()
    while (frame.kind === frameKinds.snapshotWanted)
    if (frame.kind !== frameKinds.snapshotDone) throw unexpected(frame)
  } finally {
    frames.end()
  }
}

export interface ReceivedSnapshot {
  readonly offer: SnapshotOffer
  readonly receiver: SnapshotReceiver
}

/**
 * Takes a snapshot in, until it lies whole on this member's disk.
 * @returns `undefined` if it is not wanted.
 */
export async function receiveSnapshot(
  timers: Timers,
  link: Channel,
  storage: RaftStorage,
  isWanted: (mark: SnapshotMark) => boolean,
  silentMs: number,
): Promise<ReceivedSnapshot | undefined> {
  const frames = frameQueue(timers, link, silentMs)
  try {
    const first = await frames.next()
    if (first.kind !== frameKinds.snapshotOffer) throw unexpected(first)
    const offer = decodeOffer(first.body)
    if (!isWanted(offer.mark)) {
      link.send(frameKinds.snapshotDone, encodeNumber(offer.mark.index))
      return undefined
    }
    const receiver = await storage.receiveSnapshot(offer.mark)
    let { position } = receiver
    link.send(frameKinds.snapshotWanted, encodeNumber(position))
    for (;;) {
      const frame = await frames.next()
      if (frame.kind === frameKinds.snapshotEnd) break
      if (frame.kind !== frameKinds.snapshotPiece) throw unexpected(frame)
      const piece = decodePiece(frame.body)
      if (piece.position !== position) throw new PeerError('malformed', 'a piece is out of place')
      await receiver.accept(position, piece.bytes)
      position += piece.bytes.length
      link.send(frameKinds.snapshotWanted, encodeNumber(position))
    }
    // Verifying a large file takes longer than the sender waits for a frame.
    const keepAlive = (): void => {
      link.send(frameKinds.snapshotWanted, encodeNumber(position))
      if (!link.over) timer = timers.schedule(silentMs / 4, keepAlive)
    }
    let timer = timers.schedule(silentMs / 4, keepAlive)
    await receiver.finish(offer.sizeBytes).finally(() => timer.cancel())
    link.send(frameKinds.snapshotDone, encodeNumber(offer.mark.index))
    return { offer, receiver }
  } finally {
    frames.end()
  }
}

interface Frame {
  readonly kind: number
  readonly body: Uint8Array
}

interface FrameQueue {
  /** @throws {PeerError} nothing came for so long, or the link ended. */
  next(): Promise<Frame>
  end(): void
}

/** Lets callers await frames. Too many unread frames close the channel. */
function frameQueue(timers: Timers, link: Channel, silentMs: number): FrameQueue {
  const inbox: Frame[] = []
  let waiter: { resolve(frame: Frame): void; reject(error: Error): void } | undefined
  let closeError: Error | undefined

  link.listen({
    frame(kind, body) {
      if (waiter !== undefined) {
        waiter.resolve({ kind, body })
        return
      }
      inbox.push({ kind, body })
      if (inbox.length > 2 * windowPieces + 4) {
        throw new PeerError('malformed', 'more than was asked for')
      }
    },
    closed(error) {
      closeError = error ?? new PeerError('silent', `${link.remote} hung up`)
      waiter?.reject(closeError)
    },
  })
  return {
    next() {
      const buffered = inbox.shift()
      if (buffered !== undefined) return Promise.resolve(buffered)
      if (closeError !== undefined) return Promise.reject(closeError)
      return new Promise((resolve, reject) => {
        const timer = timers.schedule(silentMs, () => {
          waiter = undefined
          reject(new PeerError('silent', `${link.remote} is silent`))
        })
        const done = (): void => {
          timer.cancel()
          waiter = undefined
        }
        waiter = {
          resolve(frame) {
            done()
            resolve(frame)
          },
          reject(error) {
            done()
            reject(error)
          },
        }
      })
    },
    end() {
      if (closeError === undefined) link.end()
    },
  }
}

function decodeAckedPosition(frame: Frame): number {
  if (frame.kind !== frameKinds.snapshotWanted) throw unexpected(frame)
  return decodeNumber(frame.body)
}

function unexpected({ kind }: Frame): PeerError {
  return new PeerError('malformed', `frame of kind ${kind} in a talk about snapshots`)
}
