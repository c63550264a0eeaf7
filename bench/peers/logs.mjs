// Log collection: 10 MB of pino lines go from a file into a durable, searchable store, and then the four lines of one
// trace are looked up. Instance: ingest(path) into a new store, find(trace) => lines, and close().
// The peer is the FTS5 of SQLite on the main thread, with a row for each line and a commit every 512 KiB; it follows no
// rotation and keeps no checkpoint. The floor parses the lines and copies them with as many syncs, without an index.
// Ingestion is bound by the processor: hashing words, and escaping each chunk as JSON on its way to the SQLite thread.
// A lookup passes to the SQLite thread and back, so that it never blocks the event loop, and reads a chunk of 64 KiB where
// the peer reads four rows. `fts5-thread` is the peer behind such a thread, with nothing else. `fts5-chunks` also stores such
// chunks, and cuts the lines out of them without parsing them.
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import fs from 'node:fs'
import { DatabaseSync } from 'node:sqlite'
import { Worker } from 'node:worker_threads'
import { holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { logs } from 'holdfast/observability'
import { bench, check, load, now, root, version } from './lib.mjs'

const LINES = 44_000
const file = `${root}/app.log`
const traceOf = (number) =>
  createHash('md5')
    .update(`${number >> 2}`)
    .digest('hex')
const lineOf = (_, number) =>
  `{"level":30,"time":${Date.now() - LINES + number},"pid":4711,"hostname":"shop-1","trace_id":"${traceOf(number)}","req":{"method":"POST","url":"/orders"},"res":{"statusCode":201},"responseTime":${number % 97},"msg":"request n${number} completed"}\n`
fs.writeFileSync(file, Array.from({ length: LINES }, lineOf).join(''))
const megabytes = fs.statSync(file).size / 1e6

async function* batches() {
  let rest = ''
  for await (const text of fs.createReadStream(file, {
    encoding: 'utf8',
    highWaterMark: 1 << 19,
  })) {
    const lines = (rest + text).split('\n')
    rest = lines.pop()
    yield lines
  }
}

async function ours(path) {
  const node = holdfast({ namespace: 'bench', otherwise: sqlite(path) })
  const app = logs(node, 'app', { files: [file], retainMs: 86_400_000 })
  await node.start()
  await app.flush()
  async function find(trace) {
    const lines = []
    for await (const line of app.find('', { trace })) lines.push(line)
    return lines
  }
  return { find, close: () => node.stop() }
}

const findSql = 'SELECT raw FROM line WHERE line MATCH ? ORDER BY rowid DESC'

async function rows(path) {
  const db = new DatabaseSync(path)
  db.exec(`PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
    CREATE VIRTUAL TABLE line USING fts5 (raw, time UNINDEXED, level, detail = column)`)
  const insert = db.prepare('INSERT INTO line VALUES (?, ?, ?)')
  for await (const lines of batches()) {
    db.exec('BEGIN')
    for (const raw of lines) {
      const { time, level } = JSON.parse(raw)
      insert.run(raw, time, level)
    }
    db.exec('COMMIT')
  }
  const select = db.prepare(findSql)
  return { find: (trace) => select.all(trace), close: () => db.close() }
}

async function rowsInThread(path) {
  const { close } = await rows(path)
  close()
  return inThread(path)
}

async function chunksInThread(path) {
  const db = new DatabaseSync(path)
  db.exec('PRAGMA journal_mode = WAL; CREATE VIRTUAL TABLE line USING fts5 (raw, detail = none)')
  const insert = db.prepare('INSERT INTO line VALUES (?)')
  const linesPerChunk = Math.ceil((65_536 * LINES) / (megabytes * 1e6))
  for await (const lines of batches()) {
    db.exec('BEGIN')
    while (lines.length > 0) insert.run(`${lines.splice(0, linesPerChunk).join('\n')}\n`)
    db.exec('COMMIT')
  }
  db.close()
  const { find, close } = inThread(path)
  async function findLines(trace) {
    const lines = []
    for (const { raw } of await find(trace)) {
      for (let at = raw.indexOf(trace); at >= 0; at = raw.indexOf(trace, at + 1))
        lines.push(raw.slice(raw.lastIndexOf('\n', at) + 1, raw.indexOf('\n', at)))
    }
    return lines
  }
  return { find: findLines, close }
}

function inThread(path) {
  const source = `
    const { parentPort, workerData } = require('node:worker_threads')
    const { DatabaseSync } = require('node:sqlite')
    const db = new DatabaseSync(workerData.path, { timeout: 10_000 })
    const select = db.prepare(workerData.findSql)
    parentPort.on('message', (trace) => db.isOpen && parentPort.postMessage(select.all(trace)))`
  const worker = new Worker(source, { eval: true, workerData: { path, findSql } })
  async function find(trace) {
    worker.postMessage(trace)
    return (await once(worker, 'message'))[0]
  }
  return { find, close: () => worker.terminate() }
}

async function copy(path) {
  for await (const lines of batches()) {
    for (const raw of lines) JSON.parse(raw)
    fs.appendFileSync(path, `${lines.join('\n')}\n`, { flush: true })
  }
  return { close() {} }
}

let stores = 0
const freshPath = () => `${root}/store-${++stores}`
const opening = (ingest) => async () => ({ ingest, ...(await ingest(freshPath())) })

async function ingestion({ ingest }) {
  const [path, startMs, before] = [freshPath(), now(), process.cpuUsage()]
  await (await ingest(path)).close()
  const { user, system } = process.cpuUsage(before)
  return {
    value: (megabytes * 1_000) / (now() - startMs),
    cpuMicrosecondsPerLine: (user + system) / LINES,
    storedShare: fs.statSync(path).size / 1e6 / megabytes,
  }
}

async function lookup({ find }, ms) {
  const before = process.cpuUsage()
  let searches = 0
  const sample = await load(ms, 1, async () => {
    check(
      (await find(traceOf((searches++ * 7_919) % LINES))).length === 4,
      'a trace has four lines',
    )
  })
  const { user, system } = process.cpuUsage(before)
  return { ...sample, cpuMicrosecondsPerSearch: (user + system) / searches }
}

await bench({
  subject: 'logs',
  rounds: 5,
  contestants: [
    { name: 'holdfast', version: version('holdfast'), open: opening(ours) },
    { name: 'fts5-rows', version: 'built-in', open: opening(rows) },
    { name: 'fts5-thread', version: 'built-in', skip: ['ingest'], open: opening(rowsInThread) },
    { name: 'fts5-chunks', version: 'built-in', skip: ['ingest'], open: opening(chunksInThread) },
    { name: 'parse-and-copy', floor: true, skip: ['find-trace'], open: opening(copy) },
  ],
  measures: [
    { metric: 'ingest', unit: 'MB/s', better: 'higher', warmMs: 0, run: ingestion },
    { metric: 'find-trace', unit: 'searches/s', better: 'higher', warmMs: 2_000, run: lookup },
  ],
})
