/** The types of remote steps, lists and early answers of sagas. */

import { remoteBranch, saga } from '../../../src/api/transactions.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'

declare const node: HoldfastNode
type Order = { lines: { item: string }[]; cents: number }
const stock = remoteBranch<{ item: string }, { hold: number }>('http://127.0.0.1/reserve')
const account = remoteBranch<number, string>('http://127.0.0.1/charge')

export async function place(order: Order): Promise<readonly unknown[]> {
  const placeOrder = saga<Order>(node, 'place', { version: 1 })
    .each('stock', { items: ({ lines }) => lines, remote: stock })
    .each('label', {
      items: (_, { results }) => results.stock.map((held) => held?.hold ?? 0),
      run: (hold, { index }) => hold + index,
      compensate: (hold, { result }) => hold + (result ?? 0),
    })
    .parallel({ fee: { remote: account, input: ({ cents }) => cents }, log: { run: () => 1 } })
    .step('audit', { remote: remoteBranch('http://127.0.0.1/audit') })
    .step('pay', { input: ({ cents }) => cents, remote: account, pivot: true })
  const log = { run: () => 1 }
  placeOrder.parallel({ log, any: { remote: remoteBranch('http://127.0.0.1/audit') } })
  // @ts-expect-error the branch takes a number
  placeOrder.parallel({ log, whole: { remote: account } })
  // @ts-expect-error the branch takes a number
  placeOrder.parallel({ log, part: { remote: account, input: ({ lines }) => lines } })
  // @ts-expect-error the branch takes a number
  placeOrder.step('whole', { remote: account })
  // @ts-expect-error the branch takes a number
  placeOrder.each('lines', { items: () => ['a'], remote: account })
  const end = await placeOrder.run(order, { until: 'decided' })
  if (end.status !== 'committed') return end.pending
  // @ts-expect-error a remote result is optional
  end.results.pay.length
  return [end.results.fee?.length, end.results.label?.[0]?.toFixed()]
}
