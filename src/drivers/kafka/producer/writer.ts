/**
 * Appends entries to one topic, in requests that the topic accepts. Each entry has its own outcome, and none overtakes an
 * earlier one of its partition whose delivery failed.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError, outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import type { PlacedEntry } from '../../shared/logs/log-engine.ts'
import type { KafkaRecord } from '../client.ts'
import { sizeBytes, toKafkaRecord } from '../record-codec.ts'
import type { Delivery } from './delivery.ts'

export interface TopicWriter {
  /** @returns the offset or the failure of each entry. */
  append(entries: readonly PlacedEntry[], batchBytesMax?: number): Promise<(number | Error)[]>
  close(): void
}

interface PendingRecord {
  readonly partition: number
  readonly record: KafkaRecord
  result?: number | Error
}

const requestBytesMax = 1_000_000
const batchHeadBytes = 61

function* splitIntoRequests(
  items: readonly PendingRecord[],
  bytesMax: number,
): Iterable<readonly PendingRecord[]> {
  let request: PendingRecord[] = []
  let bytes = batchHeadBytes
  for (const item of items) {
    const size = sizeBytes(item.record)
    if (request.length > 0 && bytes + size > bytesMax) {
      yield request
      request = []
      bytes = batchHeadBytes
    }
    request.push(item)
    bytes += size
  }
  yield request
}

export function topicWriter(delivery: Delivery): TopicWriter {
  /** Two logs can be mapped to one topic, and its producer takes one request at a time. */
  let lastAppend: Promise<unknown> = Promise.resolve()

  /** @param failed The errors that block later entries, by partition. */
  async function write(items: readonly PendingRecord[], failed: Map<number, Error>): Promise<void> {
    const lists = new Map<number, PendingRecord[]>()
    for (const item of items) {
      const blocking = failed.get(item.partition)
      const list = lists.get(item.partition)
      if (blocking !== undefined) item.result = blocking
      else if (list !== undefined) list.push(item)
      else lists.set(item.partition, [item])
    }
    if (lists.size === 0) return
    const results = await delivery.deliver(
      new Map([...lists].map(([partition, list]) => [partition, list.map(({ record }) => record)])),
    )
    for (const [partition, list] of lists) {
      const result = results.get(partition) as number | Error
      if (result instanceof InvalidArgumentError && list.length > 1) {
        // The batch is too large for the topic, or one of its records is refused.
        const half = list.length >> 1
        await write(list.slice(0, half), failed)
        await write(list.slice(half), failed)
        continue
      }
      for (const [index, item] of list.entries())
        item.result = typeof result === 'number' ? result + index : result
      if (typeof result !== 'number' && !(result instanceof InvalidArgumentError))
        failed.set(partition, notSentError(result))
    }
  }

  async function append(entries: readonly PlacedEntry[], bytesMax: number) {
    const items = entries.map(
      ({ partition, entry }): PendingRecord => ({ partition, record: toKafkaRecord(entry) }),
    )
    const failed = new Map<number, Error>()
    for (const request of splitIntoRequests(items, bytesMax)) await write(request, failed)
    return items.map(({ result }) => result as number | Error)
  }

  return {
    append(entries, batchBytesMax = requestBytesMax) {
      const run = () => append(entries, Math.min(batchBytesMax, requestBytesMax))
      const appended = lastAppend.then(run, run)
      lastAppend = appended
      return appended
    },
    close: delivery.close,
  }
}

function notSentError(cause: Error): Error {
  if (outcomeOf(cause) !== 'unknown') return cause
  const message = `the entry was not sent, because an earlier one of its partition failed: ${errorMessage(cause)}`
  return new UnavailableError(message, { cause })
}
