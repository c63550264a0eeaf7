/** The workload of the MapReduce benchmark and of its test with kills: quantities sold by SKU, over a file of orders. */
import { appendFileSync } from 'node:fs'

const skus = 5_000

export const map = (order) => order.items.map(({ sku, quantity }) => [sku, quantity])

export function total(_sku, quantities) {
  let sum = 0
  for (const quantity of quantities) sum += quantity
  return sum
}

/** Writes lines of about 180 bytes, the same in every run. @returns their number, and the answer in order of SKU. */
export function writeOrders(path, sizeBytes) {
  const sold = new Array(skus).fill(0)
  let state = 1
  function below(limit) {
    state = (state * 48_271) % 2_147_483_647
    return state % limit
  }
  function item() {
    const [sku, quantity] = [below(skus), 1 + below(9)]
    sold[sku] += quantity
    return `{"sku":"sku-${10_000 + sku}","quantity":${quantity},"cents":${below(9_000)}}`
  }
  let records = 0
  for (let written = 0; written < sizeBytes;) {
    let text = ''
    while (text.length < 50_000) {
      text += `{"id":${records++},"customer":"customer-${below(1e6)}","at":"2026-11-05T12:00:00Z","items":[${item()},${item()}]}\n`
    }
    appendFileSync(path, text)
    written += text.length
  }
  return {
    records,
    answer: sold.flatMap((sum, sku) => (sum > 0 ? [[`sku-${10_000 + sku}`, sum]] : [])),
  }
}
