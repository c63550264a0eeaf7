// A process of the guarantee matrix. On its parent's orders it takes a right of each feature, writes through the fence, and
// releases. It reports what it sees, by the monotonic clock that all processes of a machine share.
import { Socket } from 'node:net'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { election, fenceTable, lock, readWriteLock, semaphore } from 'holdfast/coordination'
import { sqlite } from 'holdfast/drivers/sqlite'
import { drivers } from './drivers.mjs'

const { engine, urls, proxyPorts, folder, namespace, ttlMs } = JSON.parse(process.argv[2])
const nowMs = () => Number(process.hrtime.bigint()) / 1e6
const report = (feature, event, more) => process.send({ atMs: nowMs(), feature, event, ...more })
process.on('disconnect', () => process.exit())

// Address translation, as a router does it: also a client that learns addresses from its server meets the proxies.
const { connect } = Socket.prototype
Socket.prototype.connect = function (...values) {
  const [target, ...rest] = values.flat()
  const port = proxyPorts[target.port ?? target]
  if (port === undefined) return connect.apply(this, values)
  return connect.call(this, target.port ? { ...target, port } : port, ...rest)
}

const leases = await drivers[engine](urls)
const otherwise = sqlite(join(folder, 'registry.db'))
const node = holdfast({ namespace, leases, otherwise, observe: [] })
const fence = (await node.port('leases')).capabilities.fencing !== 'none'
const leaseMethods = new Map()

/** As a user must: an engine that is away is asked again. */
async function patiently(request) {
  for (; ; await sleep(100)) {
    try {
      return await request()
    } catch (error) {
      if (error.outcome !== 'not-applied' && error.outcome !== 'unknown') throw error
    }
  }
}

const acquired = (of, key = 'key') => patiently(() => of.acquire(key))
const takers = {
  lock: () => acquired(lock(node, 'lock', { ttlMs, fence })),
  'write lock': () => acquired(readWriteLock(node, 'rw', { ttlMs, fence }).write),
  /** The first process takes both permits, so that the second one's is one too many. */
  async semaphore(isFirst) {
    const slots = semaphore(node, 'slots', { ttlMs, permits: 2 })
    const permits = [await acquired(slots), ...(isFirst ? [await acquired(slots)] : [])]
    return {
      isHeld: () => permits.every((one) => one.isHeld()),
      release: async () => (await Promise.all(permits.map((one) => one.release()))).every(Boolean),
    }
  },
  /** On a node of its own, whose start no other feature can fail. */
  election: () =>
    new Promise((resolve, reject) => {
      const own = holdfast({ namespace, leases, otherwise, observe: [] })
      const candidacy = election(own, 'leader', { ttlMs }).lead(async (right) => {
        resolve(right)
        await new Promise((ended) => right.signal.addEventListener('abort', ended))
        void candidacy.stop()
      })
      own.start().catch(reject)
    }),
}

/** The clock is read first, so the right was still claimed at or after the reported time. */
function reportClaims() {
  for (const [feature, right] of leaseMethods) {
    const atMs = nowMs()
    if (right.isHeld()) report(feature, 'claimed', { atMs })
  }
}
setInterval(reportClaims, 50)

async function take(feature, isFirst) {
  report(feature, 'asked')
  try {
    const right = await takers[feature](isFirst)
    leaseMethods.set(feature, right)
    report(feature, 'granted', { token: right.token?.toString() })
  } catch (error) {
    if (error.code !== 'capability-missing') throw error
    report(feature, 'unsupported', { message: error.message })
  }
}

const orders = {
  /** Ends when the engine grants leases. */
  async probe() {
    const probes = lock(node, 'probe', { ttlMs, fence })
    const right = await patiently(() => probes.acquire(String(nowMs())))
    await right[Symbol.asyncDispose]()
  },
  take: (isFirst) => Promise.all(Object.keys(takers).map((feature) => take(feature, isFirst))),
  /** Without a look at `isHeld()`, like a process that was paused just after it. */
  write() {
    const resource = new DatabaseSync(join(folder, `${namespace}.db`))
    resource.exec(`PRAGMA synchronous = OFF; ${fenceTable}; BEGIN`)
    for (const [feature, right] of leaseMethods) {
      if (!fence || !right.fence) continue
      try {
        right.fence(resource)
        report(feature, 'write accepted', { token: String(right.token) })
      } catch (error) {
        if (error.code !== 'lease-lost') throw error
        report(feature, 'write refused', { token: String(right.token) })
      }
    }
    resource.exec('COMMIT')
    resource.close()
  },
  release() {
    reportClaims()
    const releases = [...leaseMethods].map(async ([feature, right]) => {
      report(feature, 'released', { held: await right.release().catch((error) => error.code) })
    })
    return Promise.all(releases)
  },
}
process.on('message', async ({ order, value }) => {
  await orders[order](value)
  process.send({ done: order })
})
await orders.probe()
process.send({ done: 'start' })
