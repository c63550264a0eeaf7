/**
 * The workloads of the queue benchmark. Each runs one round for one contestant, checks that every job comes once, and
 * returns its figure and the processor time of a job in this process.
 */
import process from 'node:process'
import { setTimeout as passMs } from 'node:timers/promises'

export const median = (all) => all.toSorted((one, two) => one - two)[Math.floor(all.length / 2)]

const left = new Set()
let ids = 0

function nextId() {
  ids += 1
  left.add(ids)
  return ids
}
function handled(id) {
  if (!left.delete(id)) throw new Error(`${id} came twice`)
}
async function allHandled() {
  const endMs = performance.now() + 60_000
  while (left.size > 0 && performance.now() < endMs) await passMs(1)
  if (left.size > 0) throw new Error(`${left.size} jobs never came`)
}

function stopwatch() {
  const [startedMs, cpu] = [performance.now(), process.cpuUsage()]
  return (jobs) => {
    const { user, system } = process.cpuUsage(cpu)
    return {
      value: (jobs * 1_000) / (performance.now() - startedMs),
      cpuUs: (user + system) / jobs,
    }
  }
}

/** Each sender awaits its job. There are as many handlers as senders. */
export async function sentAndHandled(senders, isWarmUp) {
  const stop = await senders[0].consume(handled, { concurrency: senders.length })
  const roundMs = isWarmUp ? 2_000 : 700 // the compiler needs some 20,000 jobs
  const [before, endMs, read] = [ids, performance.now() + roundMs, stopwatch()]
  async function sendOn({ send }) {
    while (performance.now() < endMs) await send(nextId())
  }
  await Promise.all(senders.map(sendOn))
  await allHandled()
  const result = read(ids - before)
  await stop()
  return result
}

async function fill({ sendAll }, jobs) {
  for (let sent = 0; sent < jobs; sent += 1_000)
    await sendAll(Array.from({ length: 1_000 }, nextId))
}

/** The time runs from the first job on: the start of a worker does not count. */
export async function drained(contestant, { jobs, isBatch, afterFill }) {
  await fill(contestant, jobs)
  await afterFill?.()
  let read
  function handle(id) {
    read ??= stopwatch()
    handled(id)
  }
  const stop = await contestant.consume(handle, { concurrency: 16, isBatch })
  await allHandled()
  const result = read(jobs)
  await stop()
  return result
}

/** The median time from the call of `send` to the handler. */
export async function latency({ send, consume }) {
  const sentAtMs = new Map()
  const waitsMs = []
  function handle(id) {
    waitsMs.push(performance.now() - sentAtMs.get(id))
    handled(id)
  }
  const stop = await consume(handle, { concurrency: 16 })
  const read = stopwatch()
  while (sentAtMs.size < 40) {
    const id = nextId()
    sentAtMs.set(id, performance.now())
    await Promise.all([send(id), passMs(20)])
  }
  await allHandled()
  const result = { ...read(waitsMs.length), value: median(waitsMs) }
  await stop()
  return result
}
