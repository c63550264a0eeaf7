/**
 * Reads the batches of every other sender of a broadcast channel: in that sender's order, and at most once.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'
import type { TolerantPage } from '../../../core/ports/data/encryption.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { repeatUntilStopped } from '../../../core/runtime/lifecycle/retry-loop.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { batchKey, batchSpace, type Fragment, headSpace, retryOptions } from './channel-format.ts'

export interface ReceiverOptions {
  readonly ownId: string
  readonly signal: AbortSignal
  onBatch(text: string): void
  /** Gets the other senders' heads at each poll. */
  onHeads(heads: ReadonlyMap<string, number>): void
}

/** Some engines and connection poolers have no notifications. */
const pollEveryMs = 100
const headPageSize = 1_000
const batchPageSize = 50
const needsSecrets =
  'another server encrypts its messages with a secret that this process lacks; add it to the option secrets'

/** Receives until the signal aborts. Resolves once every later message will be received. */
export function startChannelReceiver(
  node: HoldfastNode,
  name: string,
  { ownId, signal, onBatch, onHeads }: ReceiverOptions,
): Promise<void> {
  const wake = notifier(node.runtime.timers)
  /** The last batch that was read of each sender. */
  const cursors = new Map<string, number>()
  /** The pieces so far of each sender's split message. */
  const fragments = new Map<string, string[]>()
  let unwatch: (() => void) | undefined

  /**
   * Moves a sender's cursor, and reports the batches that it skips, which have expired. @param readCount 1 if `sequence`
   * itself was read.
   */
  function advance(sender: string, sequence: number, readCount: 0 | 1): void {
    const batches = sequence - (cursors.get(sender) ?? sequence) - readCount
    if (batches > 0) {
      node.observer.event('broadcastsMissed', { name, batches })
      fragments.delete(sender)
    }
    cursors.set(sender, sequence)
  }

  async function readPage(records: RecordStore, sender: string, head: number): Promise<void> {
    if (Number.isNaN(head)) throw new ConfigurationError(needsSecrets)
    const cursor = cursors.get(sender) ?? 0
    if (cursor >= head) return
    const limit = Math.min(batchPageSize, head - cursor)
    const page = await records.list(batchSpace(name), { after: batchKey(sender, cursor), limit })
    const batches = page.filter(({ key }) => key.startsWith(`${sender}/`))
    if (batches.length === 0) advance(sender, head, 0)
    for (const { key, value } of batches) {
      advance(sender, Number(key.slice(sender.length + 1)), 1)
      onBatch(value.startsWith('{') ? reassemble(fragments, sender, JSON.parse(value)) : value)
    }
  }

  async function poll(): Promise<number> {
    const records = await node.port('records')
    const heads = await readHeads(records, name, ownId)
    onHeads(heads)
    // A sender that is stopping has a negative head.
    for (const [sender, head] of heads) heads.set(sender, Math.abs(head))
    // The first poll skips all that was sent before this receiver began.
    if (unwatch === undefined) {
      for (const [sender, head] of heads) cursors.set(sender, head)
      unwatch = records.watch(headSpace(name), () => wake.notify())
    }
    for (const bySender of [cursors, fragments])
      for (const sender of bySender.keys()) if (!heads.has(sender)) bySender.delete(sender)
    const reads = [...heads].map(([sender, head]) => readPage(records, sender, head))
    // A retry must not overlap a read that is still running.
    await Promise.allSettled(reads)
    // Throws the first failure.
    await Promise.all(reads)
    return [...heads].some(([sender, head]) => (cursors.get(sender) ?? 0) < head) ? 0 : pollEveryMs
  }

  const retry = retryOptions(node, `receiver of Socket.IO adapter "${name}"`, signal)
  return new Promise((resolve) => {
    void repeatUntilStopped(node.runtime, { ...retry, wake }, async () => {
      const pauseMs = await poll()
      resolve()
      return pauseMs
    }).finally(() => {
      unwatch?.()
      resolve()
    })
  })
}

/** @returns a batch with the message that this fragment completes, or an empty one. */
function reassemble(
  fragments: Map<string, string[]>,
  sender: string,
  { index, count, text }: Fragment,
): string {
  const texts = [...(fragments.get(sender) ?? []), text]
  if (index < count - 1) fragments.set(sender, texts)
  else fragments.delete(sender)
  return texts.length === count ? `[${texts.join('')}]` : '[]'
}

async function readHeads(
  records: RecordStore,
  name: string,
  ownId: string,
): Promise<Map<string, number>> {
  const heads = new Map<string, number>()
  for (let start = {}; ;) {
    // A head that cannot be decrypted becomes NaN, and fails only the reads from its sender.
    const request: TolerantPage = { ...start, limit: headPageSize, keepsUnreadable: true }
    const page = await records.list(headSpace(name), request)
    for (const { key, value } of page) if (key !== ownId) heads.set(key, Number(value))
    if (page.length < headPageSize) return heads
    start = { after: page.at(-1)?.key }
  }
}
