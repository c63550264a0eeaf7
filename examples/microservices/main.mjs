/** Three services find each other and run a saga, through a deploy of one and a crash of another. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-example-'))
process.once('exit', () => rmSync(folder, { recursive: true, force: true }))

async function start(name) {
  const child = fork(new URL(`${name}.mjs`, import.meta.url), { cwd: folder })
  child.once('exit', (code) => code && process.exit(code))
  const [address] = await once(child, 'message')
  return {
    address,
    // A message stands in for SIGTERM, which Windows lacks.
    stop: () => child.send('stop') && once(child, 'exit'),
    kill: () => child.kill('SIGKILL') && once(child, 'exit'),
  }
}

const oldStock = await start('stock')
const payments = await start('payments')
const orders = await start('orders')

async function place(id, cents) {
  const body = JSON.stringify({ id, sku: 'soap', units: 2, customer: 'alice', cents })
  return (await fetch(`http://${orders.address}`, { method: 'POST', body })).text()
}

console.log('An order:', await place('order-1', 30))
console.log('A declined card:', await place('order-2', 500))

const newStock = await start('stock')
await oldStock.stop()
console.log('After a deploy of stock:', await place('order-3', 30))

await payments.kill()
console.log('After a crash of payments:', await place('order-4', 30))

console.log('\nNotice: the last charge was never sent, so the saga gave the soap back at once.')
await Promise.all([orders.stop(), newStock.stop()])
