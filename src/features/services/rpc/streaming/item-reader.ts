/**
 * The reading end of a stream: it keeps frames until the application asks, and gives their credit back.
 * Only the writer's `end` frame ends the iteration; anything else that ends the call is thrown, so a
 * part of a stream never passes for the whole.
 */
import { getTimeSlice } from '../../../../core/runtime/lifecycle/time-slice.ts'
import { notifier } from '../../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import { chunkBytes, frameKind, writeU32 } from '../framing/wire-format.ts'
import { RpcProtocolError } from '../rpc-error.ts'
import { costOf, type StreamAddress, streamWindowBytes } from './flow-control.ts'

export interface ItemReader {
  /** Can be read once. */
  readonly items: AsyncIterable<unknown>
  /** Takes an `item` or `itemPart`. @throws {RpcProtocolError} the writer had no credit. */
  push(kind: number, body: Uint8Array): void
  /** What has come is still read; then the iteration ends, or throws. The first end counts. */
  end(error?: Error): void
}

export interface ItemReaderOptions extends StreamAddress {
  /** What the writer starts with. The rest of the window is given at the first read. */
  readonly creditBytes: number
  readonly itemBytesMax: number
  decode(bytes: Uint8Array): unknown
  /** The application stopped reading before the end. */
  abandoned?(): void
}

/** A slow reader gives credit at least this often, so that the writer can tell it from one that has stopped. */
const creditEveryMs = 1_000

export function itemReader(runtime: Runtime, options: ItemReaderOptions): ItemReader {
  const { clock, timers } = runtime
  const slice = getTimeSlice(runtime)
  const frames: { readonly kind: number; readonly body: Uint8Array }[] = []
  const changed = notifier(timers)
  /** What the writer may still send. */
  let { creditBytes } = options
  /** The part of the window that is free, and that the writer has not been told of. */
  let owedBytes = streamWindowBytes - creditBytes
  let creditedMs = clock.monotonicMs()
  let ended: { readonly error: Error | undefined } | undefined

  function giveCredit(takenBytes: number): void {
    owedBytes += takenBytes
    const nowMs = clock.monotonicMs()
    const due = owedBytes >= streamWindowBytes / 4 || nowMs - creditedMs >= creditEveryMs
    if (!due || ended !== undefined) return
    const body = new Uint8Array(4)
    writeU32(body, 0, owedBytes)
    options.connection.send(frameKind.credit, options.id, body)
    creditBytes += owedBytes
    owedBytes = 0
    creditedMs = nowMs
  }

  function abandon(): void {
    const early = ended === undefined
    ended = { error: undefined }
    frames.length = 0
    changed.notify()
    if (early) options.abandoned?.()
  }

  async function* read(): AsyncGenerator<unknown, void> {
    const parts: Uint8Array[] = []
    try {
      giveCredit(0)
      while (frames.length > 0 || ended === undefined) {
        if (frames.length > 0 && slice.isOver()) {
          await slice.next()
          continue
        }
        const frame = frames.shift()
        if (frame === undefined) {
          await changed.wait()
          continue
        }
        giveCredit(costOf(frame.body))
        if (parts.length * chunkBytes + frame.body.length > options.itemBytesMax) {
          throw new RpcProtocolError(`an item is over the limit of ${options.itemBytesMax} bytes`)
        }
        if (frame.kind === frameKind.itemPart) parts.push(frame.body)
        else yield options.decode(joinChunks(parts.splice(0), frame.body))
      }
      if (ended.error !== undefined) throw ended.error
    } finally {
      abandon()
    }
  }

  const reading = read()
  const iterator: AsyncIterator<unknown> = {
    next: () => reading.next(),
    // A plain generator would not handle `return` before its first read, or while it waits.
    return() {
      abandon()
      return reading.return()
    },
  }
  return {
    items: { [Symbol.asyncIterator]: () => iterator },
    push(kind, body) {
      if (ended !== undefined) return
      if (creditBytes <= 0) throw new RpcProtocolError('a stream overran its window')
      if (kind === frameKind.itemPart && body.length !== chunkBytes) {
        throw new RpcProtocolError('a part of an item is not a whole chunk')
      }
      creditBytes -= costOf(body)
      // Copy it, so that a buffered frame does not keep the large receive buffer alive.
      frames.push({ kind, body: body.slice() })
      changed.notify()
    },
    end(error) {
      ended ??= { error }
      changed.notify()
    },
  }
}

function joinChunks(parts: readonly Uint8Array[], last: Uint8Array): Uint8Array {
  if (parts.length === 0) return last
  const bytes = new Uint8Array(parts.length * chunkBytes + last.length)
  for (const [index, part] of [...parts, last].entries()) bytes.set(part, index * chunkBytes)
  return bytes
}
