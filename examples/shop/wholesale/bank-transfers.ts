/** A half message that is parked, because the bank does not know its transfer yet. By an operator's retry, it does. */
import type { HoldfastNode } from 'holdfast'
import { counter } from 'holdfast/coordination'
import { queue, transactionalMessage } from 'holdfast/messaging'

/** @returns a function that makes the transfer, once for a data folder. */
export function undecidedTransfer(node: HoldfastNode): () => Promise<void> {
  // Counted in the store, because another instance may get the next check.
  const calls = counter(node, 'bank-calls')
  const transfers = queue<string>(node, 'bank-transfers')
  transfers.consume(() => {}, { concurrency: 1 })
  const paid = transactionalMessage(node, 'invoice-paid', {
    to: transfers,
    timeoutMs: 1_000,
    checksMax: 1,
    checkBack: async ({ id }) => ((await calls.add(id, 1)) === 1n ? 'unknown' : 'commit'),
  })
  const timeOut = () => Promise.reject(new Error('the bank timed out'))

  return async () => {
    if ((await calls.add('transfers', 1)) > 1n) return
    // The check-back takes over from the failure.
    await paid.send('t-1', timeOut, { id: 't-1' }).catch(() => {})
  }
}
