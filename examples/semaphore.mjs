/** Semaphore and read-write lock: so many holders at a time in all processes, or many readers beside no writer. */
import { holdfast } from 'holdfast'
import { lock, readWriteLock, semaphore } from 'holdfast/coordination'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise })
const bankSlots = semaphore(node, 'bank', { ttlMs: 10_000, permits: 2 })

const first = await bankSlots.acquire('acme-bank')
const second = await bankSlots.acquire('acme-bank')
console.log('a third:', await bankSlots.tryAcquire('acme-bank'))
await Promise.all([first.release(), second.release()])

const priceLock = readWriteLock(node, 'price-list', { ttlMs: 10_000 })
const answer = await priceLock.read.run('eu', async () => {
  const writer = await priceLock.write.tryAcquire('eu')
  return writer === undefined ? 'no writer beside a reader' : 'never'
})
console.log(answer)

const stockLock = lock(node, 'stock', { ttlMs: 10_000, fair: true }) // first come, first served
const held = await stockLock.acquire('soap')
await held.reenter().release() // each entry is released once
console.log('held after the inner release:', held.isHeld())
await held.release()
await node.stop()
