/**
 * A broadcast channel in records. A sender writes numbered batches, each a JSON array of messages, and then the last
 * number to its head record. Receivers watch the heads. No record has two writers. The number is negative once the sender is
 * stopping. A message that does not fit a batch is split, and each batch is then a `Fragment`.
 *
 * It does not use a log, because on Postgres any open transaction that has written holds back the readers of all logs.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import type { RetryOptions } from '../../../core/runtime/lifecycle/retry-loop.ts'

export interface Fragment {
  readonly index: number
  readonly count: number
  readonly text: string
}

export const batchTtlMs = 60_000
/** A head outlives its batches, so a receiver may forget a sender whose head is gone. */
export const headTtlMs: number = 2 * batchTtlMs

export const headSpace = (name: string): string => `broadcast-head:${name}`
export const batchSpace = (name: string): string => `broadcast:${name}`
export const batchKey = (sender: string, sequence: number): string =>
  `${sender}/${String(sequence).padStart(16, '0')}`

export function retryOptions(node: HoldfastNode, task: string, signal: AbortSignal): RetryOptions {
  return {
    outage: trackOutage(node, { task, signal }),
    signal,
    backoff: { baseMs: 50, capMs: 1_000 },
    stream: 'broadcast-retry',
    background: true,
  }
}
