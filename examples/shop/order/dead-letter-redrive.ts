/**
 * Redrives dead letters: one instance of the order service at a time, under a lock, puts messages
 * that failed back into their queue, so that none is forgotten. If it dies, another takes over with
 * a higher token.
 *
 * A feature of the shop's own: a part of the node, started and stopped with it as ours are.
 */
import type { HoldfastNode, Part } from 'holdfast'
import { lock } from 'holdfast/coordination'
import type { Queue } from 'holdfast/messaging'
import { sleep } from 'holdfast/runtime'

const lookEveryMs = 5_000
const retryMs = 500
/** A standby waits in rounds, because a wait of over 15 seconds is reported as a possible deadlock. */
const waitMs = 10_000

export function deadLetterRedrive<Payload>(node: HoldfastNode, queue: Queue<Payload>): Part {
  return node.part('redrive', queue.name, {}, () => redrivePart(node, queue))
}

function redrivePart<Payload>(node: HoldfastNode, queue: Queue<Payload>): Part {
  const { timers } = node.runtime
  const turns = lock(node, 'redrive', { ttlMs: 5_000 })
  const over = new AbortController()
  const { signal } = over
  let watching: Promise<void> | undefined

  async function watch(): Promise<void> {
    while (!signal.aborted) {
      await takeTurn().catch((error: unknown) => {
        if (!signal.aborted) node.observer.event('redriveFailed', { error: String(error), retryMs })
      })
      await sleep(timers, retryMs, { signal }).catch(() => {})
    }
  }

  async function takeTurn(): Promise<void> {
    const held = await turns.tryAcquire(queue.name, { waitMs, signal })
    if (held === undefined) return
    try {
      await redriveWhileHeld(held)
    } finally {
      await held.release()
    }
  }

  /** Putting a letter back twice puts it back once, so who has lost the lock does no harm. */
  async function redriveWhileHeld(held: { readonly signal: AbortSignal }): Promise<void> {
    const ends = AbortSignal.any([signal, held.signal])
    while (!ends.aborted) {
      await queue.redrive('all')
      await sleep(timers, lookEveryMs, { signal: ends })
    }
  }

  const stop = async (): Promise<void> => {
    over.abort()
    await watching
  }
  return {
    // A source stops first, so its lock does not delay the shutdown.
    role: 'source',
    signal,
    async start() {
      watching = watch()
    },
    stop,
    [Symbol.asyncDispose]: stop,
  }
}
