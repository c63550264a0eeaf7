/**
 * Writes this process's messages to a broadcast channel, in order. Every write is safe to repeat.
 */
import { InvalidArgumentError, StoreBusyError } from '../../../errors.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import type { RecordStore } from '../../../ports/record-store.ts'
import { retryUntilDone } from '../../../runtime/lifecycle/retry-loop.ts'
import {
  batchKey,
  batchSpace,
  batchTtlMs,
  headSpace,
  headTtlMs,
  retryOptions,
} from './channel-format.ts'

export interface ChannelSender {
  readonly id: string
  /** Queues a message, which is JSON text. It throws if the message or the queue is too large. */
  send(message: string): void
  /** Resolves when the queue is empty, or the signal has aborted. */
  flushed(): Promise<void>
  unsentCount(): number
}

interface Batch {
  readonly messages: string[]
  sizeBytes: number
  isClosed: boolean
}

/** It fits a record on every engine, also when encrypted. */
const batchBytesMax = 700_000
const queuedBytesMax = 32_000_000

/** @param ready nothing is written before it resolves, so that the process receives the responses to its messages. */
export function createChannelSender(
  node: HoldfastNode,
  name: string,
  signal: AbortSignal,
  ready: () => Promise<void>,
): ChannelSender {
  const id = node.runtime.random.id('broadcast-sender')
  const retry = retryOptions(node, `sender of Socket.IO adapter "${name}"`, signal)
  const batches: Batch[] = []
  let sequence = 1
  let headVersion: bigint | undefined
  let flushing: Promise<void> | undefined

  async function writeHead(records: RecordStore): Promise<void> {
    const space = headSpace(name)
    const head = { space, key: id, value: String(sequence), expiresInMs: headTtlMs, wakes: true }
    do {
      const expected = headVersion ?? (await records.get(space, id))?.version ?? 'absent'
      headVersion = await records.put({ ...head, expected })
    } while (headVersion === undefined)
  }

  async function writeBatch(batch: Batch): Promise<void> {
    const records = await node.port('records')
    batch.isClosed = true
    await records.put({
      space: batchSpace(name),
      key: batchKey(id, sequence),
      expected: 'absent',
      value: `[${batch.messages.join()}]`,
      expiresInMs: batchTtlMs,
    })
    await writeHead(records)
  }

  async function flush(): Promise<void> {
    try {
      await ready()
      while (batches[0] !== undefined) {
        const batch = batches[0]
        await retryUntilDone(node.runtime, retry, () => writeBatch(batch))
        batches.shift()
        sequence += 1
      }
    } catch (error) {
      if (!signal.aborted) throw error
    } finally {
      flushing = undefined
    }
  }

  return {
    id,
    flushed: async () => flushing,
    unsentCount: () => batches.reduce((sum, batch) => sum + batch.messages.length, 0),
    send(message) {
      signal.throwIfAborted()
      const sizeBytes = Buffer.byteLength(message) + 1
      if (sizeBytes > batchBytesMax) {
        throw new InvalidArgumentError(
          `a message between Socket.IO servers has ${sizeBytes} bytes; expected at most ${batchBytesMax}`,
        )
      }
      const last = batches.at(-1)
      if (last !== undefined && !last.isClosed && last.sizeBytes + sizeBytes <= batchBytesMax) {
        last.messages.push(message)
        last.sizeBytes += sizeBytes
      } else if (batches.reduce((sum, batch) => sum + batch.sizeBytes, 0) < queuedBytesMax) {
        batches.push({ messages: [message], sizeBytes, isClosed: false })
      } else throw new StoreBusyError(`${queuedBytesMax} bytes of messages wait for the engine`)
      flushing ??= flush()
    },
  }
}
