/** Barrier and latch: each process waits until all have arrived. */
import { holdfast } from 'holdfast'
import { barrier, latch } from 'holdfast/coordination'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise })

const stocktake = barrier(node, 'stocktake', { ttlMs: 10_000, parties: 3 })
const shelves = ['soap', 'glass', 'rope'].map(async (shelf) => {
  console.log(shelf, 'counted')
  await stocktake.enter('2026')
  return 'all are counted'
})
console.log(await Promise.race(shelves))
await Promise.all(shelves)

const tillsOpen = latch(node, 'tills-open', { parties: 2 })
await tillsOpen.countDown('monday', { id: 'till-7' })
await tillsOpen.countDown('monday', { id: 'till-7' }) // twice is as good as once
await tillsOpen.countDown('monday', { id: 'till-8' })
await tillsOpen.wait('monday')
console.log('open')
await node.stop()
