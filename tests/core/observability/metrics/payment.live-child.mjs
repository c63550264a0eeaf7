// A process with two planted faults: it derives a key for every receipt, and it keeps the receipts.
import { pbkdf2Sync } from 'node:crypto'
import { holdfast } from 'holdfast'
import { serviceProcess } from 'holdfast/cli'
import { inspectable } from 'holdfast/console'
import { sqlite } from 'holdfast/drivers/sqlite'
import { alert, allowInspector } from 'holdfast/observability'

let receipts = []

function signReceipt(order) {
  const rounds = 50_000
  return pbkdf2Sync(order.id, 'salt', rounds, 32, 'sha256')
}

function keepReceipt(signature) {
  receipts = [new Array(100_000).fill(signature), ...receipts.slice(0, 20)]
}

function pay() {
  keepReceipt(signReceipt({ id: 'order-7', cents: 499 }))
  setTimeout(pay, 50).unref()
}

await serviceProcess(async ({ instance, dataFolder, observer, onStop }) => {
  const otherwise = sqlite(`${dataFolder}/platform.db`)
  const node = holdfast({ namespace: 'shop', process: instance, otherwise, observe: [observer] })
  onStop(() => node.stop())
  inspectable(node)
  allowInspector(node)
  alert(node, 'receipts-kept', { when: () => receipts.length, above: 0, forMs: 0 })
  await node.start()
  pay()
  return {}
})
