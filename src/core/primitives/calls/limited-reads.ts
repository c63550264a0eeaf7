/**
 * Ends a read or a listing as soon as its signal aborts, also while the server is silent.
 */
import type { HoldfastNode } from '../../ports/node.ts'
import { limitCall } from '../../runtime/lifecycle/calls/call-limit.ts'

/** @throws {CancelledError} */
export function limitRead<Result>(
  { runtime }: HoldfastNode,
  signal: AbortSignal | undefined,
  read: () => Promise<Result>,
): Promise<Result> {
  if (signal == null) return read()
  return limitCall(runtime, { subject: 'the wait', signal, outcome: 'not-applied' }, read)
}

/** The iteration throws a `CancelledError`. */
export function limitListing<Item>(
  node: HoldfastNode,
  signal: AbortSignal | undefined,
  items: AsyncIterable<Item>,
): AsyncIterable<Item> {
  return signal == null ? items : readEach(node, signal, items[Symbol.asyncIterator]())
}

async function* readEach<Item>(
  node: HoldfastNode,
  signal: AbortSignal,
  items: AsyncIterator<Item>,
): AsyncIterable<Item> {
  try {
    for (;;) {
      const next = await limitRead(node, signal, () => items.next())
      if (next.done) return
      yield next.value
    }
  } finally {
    // It queues behind an abandoned read, and the caller has had its error.
    if (signal.aborted) items.return?.().catch(() => {})
    else await items.return?.()
  }
}
