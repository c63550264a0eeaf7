/**
 * The writing end of a stream: it asks its source for the next item only while it has credit, so the
 * speed of the reader is the speed of the source.
 */

import {
  DeadlineExceededError,
  isRefusal,
  LimitExceededError,
} from '../../../../core/errors/errors.ts'
import { getTimeSlice } from '../../../../core/runtime/lifecycle/time-slice.ts'
import { notifier } from '../../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import type { OutgoingMessage } from '../framing/frame-writer.ts'
import { chunkBytes, frameKind, readU32 } from '../framing/wire-format.ts'
import { RpcProtocolError } from '../rpc-error.ts'
import { costOf, type StreamAddress, streamWindowBytes } from './flow-control.ts'

export interface ItemWriter {
  /**
   * Sends the items, but no `end`. Call it once.
   * @returns whether the source came to its end. @throws what the source throws, or the refusal that it returns.
   */
  write(source: AsyncIterable<unknown>): Promise<boolean>
  /** Takes a `credit` frame. @throws {RpcProtocolError} for bytes that the reader cannot have read. */
  credit(body: Uint8Array): void
  /** The call is over: closes the source. */
  stop(): void
}

export interface ItemWriterOptions extends StreamAddress {
  readonly creditBytes: number
  readonly itemBytesMax: number
  /** How long to wait for credit. Default: as long as the call lasts. */
  readonly stallMaxMs?: number
  encode(item: unknown): Uint8Array
}

export function itemWriter(runtime: Runtime, options: ItemWriterOptions): ItemWriter {
  const { connection, id, itemBytesMax, stallMaxMs } = options
  const changed = notifier(runtime.timers)
  const slice = getTimeSlice(runtime)
  /** Frames that may still wait in this process, oldest first. */
  const unsent: OutgoingMessage[] = []
  let unsentBytes = 0
  let { creditBytes } = options
  let stopped = false
  let closeSource: (() => void) | undefined

  async function waitForCredit(): Promise<void> {
    while (creditBytes <= 0 && !stopped) {
      const before = creditBytes
      changed.clear()
      await changed.wait(stallMaxMs === undefined ? {} : { timeoutMs: stallMaxMs })
      if (creditBytes > before || stopped) continue
      throw new DeadlineExceededError('unknown', `the stream was not read for ${stallMaxMs} ms`)
    }
  }

  async function pump(iterator: AsyncIterator<unknown>): Promise<boolean> {
    while (!stopped) {
      if (slice.isOver()) {
        await slice.next()
        continue
      }
      const { done, value } = await iterator.next()
      if (isRefusal(value)) throw value
      if (done) return !stopped
      const bytes = options.encode(value)
      if (bytes.length > itemBytesMax) {
        throw new LimitExceededError(
          `an item takes ${bytes.length} bytes; the reader accepts ${itemBytesMax}`,
        )
      }
      for (let at = 0; at < bytes.length && !stopped; at += chunkBytes) {
        const body = bytes.length <= chunkBytes ? bytes : bytes.subarray(at, at + chunkBytes)
        const kind = at + chunkBytes < bytes.length ? frameKind.itemPart : frameKind.item
        unsent.push(connection.send(kind, id, body))
        unsentBytes += costOf(body)
        creditBytes -= costOf(body)
        if (creditBytes <= 0) await waitForCredit()
      }
    }
    return false
  }

  return {
    write: (source) =>
      new Promise((resolve, reject) => {
        const iterator = source[Symbol.asyncIterator]()
        closeSource = () => void close(source, iterator).then(() => resolve(false))
        if (stopped) return closeSource()
        pump(iterator).then((isComplete) => {
          if (isComplete) closeSource = undefined
          resolve(isComplete)
        }, reject)
      }),
    credit(body) {
      if (body.length !== 4) throw new RpcProtocolError('a credit is not four bytes')
      for (; unsent[0]?.state === 'left'; unsent.shift()) unsentBytes -= costOf(unsent[0].body)
      const bytes = readU32(body, 0)
      creditBytes += bytes
      // A peer that gives credit and never reads its socket would fill our memory.
      if (creditBytes + unsentBytes > streamWindowBytes) {
        throw new RpcProtocolError('a stream got credit for bytes that were not sent')
      }
      if (bytes > 0) changed.notify()
    },
    stop() {
      if (stopped) return
      stopped = true
      changed.notify()
      closeSource?.()
    },
  }
}

/** A generator handles `return` only at its next `yield`, but a Node stream can be disposed while it waits. */
function close(source: object, iterator: AsyncIterator<unknown>): Promise<unknown> {
  const steps = [
    async () => iterator.return?.(),
    async () => (source as Partial<AsyncDisposable>)[Symbol.asyncDispose]?.(),
  ]
  // The call has ended, so a failure cannot be reported to anyone.
  return Promise.allSettled(steps.map((step) => step()))
}
