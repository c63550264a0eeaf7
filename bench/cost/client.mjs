/** `client.mjs BUILD WORKLOAD URL` runs slices of one workload with the Holdfast in the folder BUILD, and reports what each has cost. */

import { readFileSync } from 'node:fs'
import { Socket } from 'node:net'
import process from 'node:process'
import { GCProfiler, getHeapStatistics } from 'node:v8'
import { Redis } from 'ioredis'
import pg from 'pg'
import { importEntry } from '../../tests/golden/entry-point.mjs'
import { workloads } from './workloads.mjs'

const [build, name, url] = process.argv.slice(2)
const { callers, waves, open } = workloads[name]
const load = (path) => importEntry(build, path)
const driver = url.startsWith('redis')
  ? (await load('drivers/redis')).redis(new Redis(url))
  : (await load('drivers/postgres')).postgres(
      new pg.Pool({ connectionString: url, idleTimeoutMillis: 0 }),
    )
const node = (await load('')).holdfast({ namespace: 'bench', otherwise: driver, observe: [] })
const call = await open(node, load)
await node.start()

// A round trip is a write to a socket that is followed by a read from it.
let roundTrips = 0
const bytesSent = new WeakMap()
const { push } = Socket.prototype
Socket.prototype.push = function countedPush(...values) {
  if (this.bytesWritten > (bytesSent.get(this) ?? 0)) roundTrips += 1
  bytesSent.set(this, this.bytesWritten)
  return push.apply(this, values)
}

function mainThreadUs() {
  // This call makes the kernel update the thread's account.
  process.cpuUsage()
  return Number.parseInt(readFileSync('/proc/thread-self/schedstat', 'utf8'), 10) / 1_000
}

let lastId = 0
async function runSlice() {
  const collections = new GCProfiler()
  collections.start()
  const [heapBefore, cpuBefore] = [getHeapStatistics().used_heap_size, mainThreadUs()]
  roundTrips = 0
  for (let wave = 0; wave < waves; wave += 1)
    await Promise.all(Array.from({ length: callers }, () => call(++lastId)))
  const clientUs = mainThreadUs() - cpuBefore
  let bytes = getHeapStatistics().used_heap_size - heapBefore
  for (const { beforeGC, afterGC } of collections.stop().statistics)
    bytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize
  return {
    operations: callers * waves,
    clientUs,
    bytes,
    roundTrips,
    residentBytes: process.memoryUsage.rss(),
  }
}

process.on('message', async ({ collectsFirst }) => {
  if (collectsFirst) globalThis.gc()
  process.send(await runSlice())
})
process.on('disconnect', () => process.exit())
process.send({})
