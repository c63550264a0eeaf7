// What the state of an aggregation costs, on SQLite.
// - The bytes that are written to records for one result, beside 10,000 and 100,000 open sessions. Aim: at most twice as many.
// - A window of a day that slides every five minutes, over 100,000 keys with three events each. Aim: no event is rejected.
//
//   node bench/window-state.mjs [--keys 100000]
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { holdfast } from 'holdfast'
import { aggregation, count, sessionWindow, sliding } from 'holdfast/compute'
import { sqlite } from 'holdfast/drivers/sqlite'
import { topic } from 'holdfast/messaging'

const { values } = parseArgs({ options: { keys: { type: 'string', default: '100000' } } })
const keys = Number(values.keys)
const folder = mkdtempSync(join(tmpdir(), 'holdfast-window-state-'))
const noon = Date.parse('2025-03-01T12:00:00Z')
const hourMs = 3_600_000

function open(name, window) {
  const driver = sqlite(join(folder, `${name}.db`))
  const written = { bytes: 0, results: 0 }
  async function openMetered(context) {
    const { records, logs, ...rest } = await driver.open(context)
    function put(write) {
      if (write.space.startsWith('aggregation'))
        written.bytes += Buffer.byteLength(write.value ?? '')
      return records.put(write)
    }
    async function append(log, entry) {
      const position = await logs.append(log, entry)
      if (log === 'totals') written.results += 1
      return position
    }
    return { ...rest, records: { ...records, put }, logs: { ...logs, append } }
  }
  const node = holdfast({ namespace: 'bench', otherwise: { ...driver, open: openMetered } })
  const from = topic(node, 'events', { partitions: 1 })
  aggregation(node, 'totals', {
    from,
    at: ({ at }) => at,
    key: ({ key }) => key,
    value: () => 1,
    summary: count(),
    window,
    lateMaxMs: 0,
    quietMs: Infinity,
    ttlMs: 60_000,
  })
  async function send(length, eventOf) {
    for (let first = 0; first < length; first += 1_000) {
      const batch = Array.from({ length: Math.min(1_000, length - first) }, (_, at) => first + at)
      await from.sendAll(batch.map((index) => ({ payload: eventOf(index) })))
    }
  }
  async function untilResults(results) {
    while (written.results < results) await sleep(10)
  }
  return { node, written, send, untilResults }
}

/** Each step adds a session and ends one. There are enough steps to include the merging of segments. */
async function bytesPerResult(sessions, steps = 100) {
  const { node, written, send, untilResults } = open(sessions, sessionWindow({ gapMs: hourMs }))
  await send(sessions, (index) => ({
    key: `user-${index}`,
    at: noon + Math.min(index, 600) * 1_000,
  }))
  await node.start()
  for (let step = 0; step <= steps; step++) {
    await send(1, () => ({ key: `new-${step}`, at: noon + hourMs + step * 1_000 }))
    await untilResults(step + 1)
    if (step === 0) written.bytes = 0
  }
  const bytes = Math.round(written.bytes / steps)
  await node.stop()
  return bytes
}

async function slidingDay() {
  const window = sliding({ sizeMs: 24 * hourMs, everyMs: 300_000 })
  const { node, send, untilResults } = open('day', window)
  // Each key has an event in each of three slices. The last events close the first two windows of all keys.
  await send(3 * keys, (index) => ({
    key: `card-${index % keys}`,
    at: noon + Math.floor(index / keys) * 300_000,
  }))
  const before = process.cpuUsage()
  await node.start()
  await untilResults(2 * keys)
  let status
  do {
    await sleep(100)
    status = (await node.publications.read())['aggregations/totals']
  } while (status.counted + status.rejected < 3 * keys)
  const { counted, rejected, open: slices } = status
  await node.stop()
  const { user, system } = process.cpuUsage(before)
  const peakRssMb = Math.round(process.resourceUsage().maxRSS / 1_024)
  return { keys, counted, rejected, slices, cpuMs: Math.round((user + system) / 1_000), peakRssMb }
}

try {
  const day = await slidingDay()
  const [few, many] = [await bytesPerResult(keys / 10), await bytesPerResult(keys)]
  console.log(`bytes for a result: ${few} with ${keys / 10} open keys, ${many} with ${keys}`)
  console.log('a day that slides every five minutes:', day)
  if (many > 2 * few || day.rejected > 0) process.exitCode = 1
} finally {
  rmSync(folder, { recursive: true })
}
