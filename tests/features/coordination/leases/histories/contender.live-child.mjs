// Contends for three kinds of lease without a pause, and appends each turn to a history. It also runs on the previous release.
import { openSync, writeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { lock, readWriteLock, semaphore } from 'holdfast/coordination'

const { engine, url, path, who, ttlMs } = JSON.parse(process.argv[2])
const driver = (await import(`holdfast/drivers/${engine}`))[engine](url)
const node = holdfast({ namespace: 'histories', otherwise: driver, observe: [] })
const history = openSync(path, 'a')
const append = (entry) => writeSync(history, `${JSON.stringify({ who, ...entry })}\n`)
// All processes of a machine share this clock.
const nowMs = () => Number(process.hrtime.bigint()) / 1e6
let turns = 0

/** A name holds a weight of at most 1. */
const turn = (name, weight, inside) => async (held) => {
  const id = `${process.pid}/${turns++}`
  const fromMs = nowMs()
  const token = held.token?.toString()
  append({ id, name, weight, token, fromMs, untilMs: fromMs + held.remainingMs() })
  try {
    await sleep(15)
    await inside?.()
  } finally {
    append({ id, endMs: nowMs() })
  }
}

async function repeat(call) {
  for (;;) {
    await call().catch(({ code, message }) => {
      append({ code, message })
      return sleep(50)
    })
  }
}

const options = { ttlMs, reentrant: true }
const orders = lock(node, 'order', options)
const exporting = semaphore(node, 'export', { ttlMs, permits: 2 })
const prices = readWriteLock(node, 'prices', { ttlMs })
const nested = () => orders.run('inner', turn('inner', 1))
const calls = [
  () => orders.run('outer', turn('outer', 1, nested)),
  () => orders.run('outer', turn('outer', 1)),
  () => exporting.run('all', turn('permits', 0.5)),
  () => exporting.run('all', turn('permits', 1), { count: 2 }),
  () => prices.read.run('all', turn('prices', 1 / 64)),
  () => prices.write.run('all', turn('prices', 1)),
]
process.on('disconnect', () => process.exit())
await Promise.all(calls.map(repeat))
