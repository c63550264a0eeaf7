/**
 * Writes this process's messages to a broadcast channel, in order. Every write is safe to repeat.
 */
import { InvalidArgumentError, StoreBusyError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { withoutContext } from '../../../core/runtime/lifecycle/continuation.ts'
import { retryUntilDone } from '../../../core/runtime/lifecycle/retry-loop.ts'
import {
  batchKey,
  batchSpace,
  batchTtlMs,
  type Fragment,
  headSpace,
  headTtlMs,
  retryOptions,
} from './channel-format.ts'

export interface ChannelSender {
  readonly id: string
  /** Queues a message, which is JSON text. It throws if the message or the queue is too large. */
  send(message: string): void
  /** Marks the sender as stopping. Resolves when the queue is empty, or the signal has aborted. */
  close(): Promise<void>
  unsentCount(): number
}

interface Batch {
  readonly messages: string[]
  readonly fragment?: Fragment
  sizeBytes: number
  /** It takes no more messages: it is a fragment, or a write of it has begun, and a retry must write the same. */
  isClosed: boolean
}

/** It fits a record on every engine, also when encrypted. */
const batchBytesMax = 700_000
const queuedBytesMax = 32_000_000
/** A character of JSON text takes at most three bytes in a JSON string. */
const fragmentLength = 200_000

function split(message: string): Batch[] {
  const count = Math.ceil(message.length / fragmentLength)
  return Array.from({ length: count }, (_, index) => {
    const text = message.slice(index * fragmentLength, (index + 1) * fragmentLength)
    // Only for `unsentCount`, where a split message counts until its last fragment is written.
    const messages = index === count - 1 ? [message] : []
    return {
      messages,
      fragment: { index, count, text },
      sizeBytes: Buffer.byteLength(text),
      isClosed: true,
    }
  })
}

function enqueue(batches: Batch[], message: string): void {
  const sizeBytes = Buffer.byteLength(message) + 1
  if (sizeBytes > queuedBytesMax) {
    throw new InvalidArgumentError(
      `a message between Socket.IO servers has ${sizeBytes} bytes; expected at most ${queuedBytesMax}`,
    )
  }
  const last = batches.at(-1)
  if (last !== undefined && !last.isClosed && last.sizeBytes + sizeBytes <= batchBytesMax) {
    last.messages.push(message)
    last.sizeBytes += sizeBytes
  } else if (batches.reduce((sum, batch) => sum + batch.sizeBytes, sizeBytes) > queuedBytesMax) {
    throw new StoreBusyError(`over ${queuedBytesMax} bytes of messages would wait for the engine`)
  } else if (sizeBytes > batchBytesMax) batches.push(...split(message))
  else batches.push({ messages: [message], sizeBytes, isClosed: false })
}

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
  let isStopping = false
  let headVersion: bigint | undefined
  let flushing: Promise<void> | undefined

  async function writeHead(records: RecordStore): Promise<void> {
    const space = headSpace(name)
    const value = String(isStopping ? -sequence : sequence)
    const head = { space, key: id, value, expiresInMs: headTtlMs, wakes: true }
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
      value: batch.fragment ? JSON.stringify(batch.fragment) : `[${batch.messages.join()}]`,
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
    async close() {
      isStopping = true
      if (sequence === 1 && flushing === undefined) return
      // The head is written only after a batch, so an empty one carries the news that this sender is stopping.
      if (batches.at(-1)?.isClosed !== false)
        batches.push({ messages: [], sizeBytes: 0, isClosed: false })
      flushing ??= flush()
      await flushing
    },
    unsentCount: () => batches.reduce((sum, batch) => sum + batch.messages.length, 0),
    send(message) {
      signal.throwIfAborted()
      enqueue(batches, message)
      flushing ??= withoutContext(node.runtime.timers, flush)
    },
  }
}
