/**
 * Cost per operation. Processor time and the server's counters depend little on other load; the rate does.
 */
import process from 'node:process'
import { setTimeout as passMs } from 'node:timers/promises'
import { holdfast } from 'holdfast'

export const nodeOn = (engine) =>
  holdfast({ namespace: 'bench', otherwise: engine.driver(), observe: [] })

/** @param work resolves with the number of operations that it has done. */
export async function measure(engine, work) {
  const before = await engine.counters()
  const [cpu, beganMs] = [process.cpuUsage(), performance.now()]
  const count = await work()
  const [{ user, system }, tookMs] = [process.cpuUsage(cpu), performance.now() - beganMs]
  const after = await engine.counters()
  const each = (name) => (after[name] - before[name]) / count
  return {
    'per second': (1_000 * count) / tookMs,
    'client µs': (user + system) / count,
    'server µs': 1_000 * each('serverMs'),
    commands: each('commands'),
    buffers: each('buffers'),
  }
}

export async function memory(engine) {
  globalThis.gc()
  const { heapUsed, rss } = process.memoryUsage()
  const storeBytes = await engine.sizeBytes()
  return { 'heap MB': heapUsed / 1e6, 'RSS MB': rss / 1e6, 'store MB': storeBytes / 1e6 }
}

/** Calls `operation(0)` to `operation(count - 1)`, `width` at a time. */
export async function repeat(count, width, operation) {
  let next = 0
  async function lane() {
    while (next < count) await operation(next++)
  }
  await Promise.all(Array.from({ length: width }, lane))
  return count
}

/** Calls `operation` at a fixed rate, one at a time. If it is too slow for that rate, fewer are done. */
export async function paced(perSecond, forMs, operation) {
  const beganMs = performance.now()
  let count = 0
  for (; performance.now() - beganMs < forMs; count++) {
    await operation(count)
    const aheadMs = beganMs + (1_000 * (count + 1)) / perSecond - performance.now()
    if (aheadMs > 0) await passMs(aheadMs)
  }
  return count
}

/** Counts calls of `add`. `reached(total)` resolves once there were so many; one caller waits at a time. */
export function tally() {
  let count = 0
  let waiter
  return {
    count: () => count,
    add() {
      if (++count === waiter?.total) waiter.resolve()
    },
    reached: (total) =>
      new Promise((resolve) => {
        waiter = { total, resolve }
        if (count >= total) resolve()
      }),
  }
}

export function check(isTrue, expectation) {
  if (!isTrue) throw new Error(`the benchmark expected that ${expectation}`)
}
