/**
 * A baseline that calls the Redis driver's store directly: one script adds a batch, and one completes a batch and takes the
 * next. It has the store's fencing, but no worker: no heartbeats, timeouts, cancellation, retries, events or traces.
 */
import { randomUUID } from 'node:crypto'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { holdfast } from 'holdfast'

const name = 'scripts'
const defaults = { meta: '{}', group: '', priority: 0, delayMs: 0, hasParent: false }
const completion = { to: 'end', status: 'completed', inMs: 86_400_000 }

export async function bareScripts(driver) {
  const store = await holdfast({ namespace: 'bench', jobs: driver, observe: [] }).port('jobs')
  let [jobs, added] = [[], undefined]

  async function addBatch() {
    await nextTurn()
    const batch = jobs
    ;[jobs, added] = [[], undefined]
    await store.batch.add(batch)
  }

  function send(input) {
    jobs.push({ name, job: { id: randomUUID(), input: JSON.stringify(input), ...defaults } })
    added ??= addBatch()
    return added
  }

  function consume(concurrency, handle) {
    let [isStopped, wake] = [false, () => {}]
    const unwatch = store.watch(name, 'ready', () => wake())
    async function work() {
      for (let writes = []; !isStopped || writes.length > 0;) {
        const lease = randomUUID()
        const woken = new Promise((resolve) => {
          wake = resolve
        })
        const take = { limit: concurrency, after: '', lease, ttlMs: 30_000 }
        const [{ taken }] = await store.batch.exchange([{ name, exchange: { writes, take } }])
        writes = taken.map(({ id, input }) => {
          const result = JSON.stringify(handle(JSON.parse(input)))
          return { id, lease, receipt: lease, move: { ...completion, result } }
        })
        if (taken.length === 0 && !isStopped) await woken
      }
    }
    const working = work()
    return () => {
      isStopped = true
      wake()
      unwatch()
      return working
    }
  }

  return { send, consume }
}
