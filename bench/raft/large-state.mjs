// A large state in a cluster of processes with default timings. It is restored from a backup into two members. Then, while a
// client writes 20 times a second, it is saved, sent to a third member, loaded at a restart, and backed up.
//
//   node bench/raft/large-state.mjs [--megabytes 1000] [--value-bytes 1000]
//
// Each step prints its time, the terms before and after it, the slowest write, and the longest event-loop delay and the peak
// RSS of any member. It exits with 1 if there was an election.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { monitorEventLoopDelay } from 'node:perf_hooks'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import {
  backupClusterFolder,
  clusterMember,
  clusterOperator,
  clusterStores,
} from 'holdfast/drivers/cluster'
import { nodeRuntime } from 'holdfast/runtime/nodejs'
import { writeBackup } from '../../dist/drivers/cluster/backup/backup-file.js'
import { encodeChunks, encodeLines } from '../../dist/drivers/cluster/state-machine/snapshot.js'

const { values: args } = parseArgs({
  options: {
    megabytes: { type: 'string', default: '1000' },
    'value-bytes': { type: 'string', default: '1000' },
    member: { type: 'string' },
  },
})
const runtime = nodeRuntime()
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
const megabytes = (bytes) => Math.round(bytes / 1e6)

async function runMember(options) {
  const delays = monitorEventLoopDelay({ resolution: 10 })
  delays.enable()
  const member = await clusterMember(runtime, options)
  process.on('message', () => {
    const delayMs = Math.round(delays.max / 1e6)
    delays.reset()
    const rssBytes = process.resourceUsage().maxRSS * 1_024
    process.send({ ...member.status(), delayMs, rssBytes })
  })
  process.on('SIGTERM', () => member.close().then(() => process.exit(0)))
  process.on('disconnect', () => process.exit(0))
  process.send('started')
}

/** A row takes about 180 bytes beside its value, and a namespace has at most a million. */
function* backupLines() {
  const valueBytes = Number(args['value-bytes'])
  const rows = Math.ceil((Number(args.megabytes) * 1e6) / (valueBytes + 180))
  const machine = { clusterId: 'bench', timeMs: 0, clockTerm: 1, doors: [] }
  yield ['holdfast-cluster', 2]
  yield ['machine', { ...machine, wallOffsetMs: Date.now(), lastNumber: BigInt(rows) }]
  for (let row = 0; row < rows; row++) {
    if (row % 900_000 === 0)
      yield* [
        ['keyspace', `large-${row}`],
        ['space', 'orders'],
      ]
    const key = `order-${String(row).padStart(9, '0')}`
    yield ['record', { key, value: key.padEnd(valueBytes, 'x'), version: BigInt(row + 1) }]
  }
}

async function freeAddress() {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address()
  await new Promise((resolve) => server.close(resolve))
  return `127.0.0.1:${port}`
}

async function runBenchmark() {
  const root = mkdtempSync(join(tmpdir(), 'holdfast-large-state-'))
  const children = new Map()
  process.on('exit', () => {
    for (const child of children.values()) child.kill('SIGKILL')
    rmSync(root, { recursive: true, force: true, maxRetries: 5 })
  })
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1))
  const peers = { a: await freeAddress(), b: await freeAddress() }
  const addresses = { ...peers, c: await freeAddress() }
  const heapMiB = Math.max(4_096, Math.ceil(4.2 * Number(args.megabytes)))
  let peak = { delayMs: 0, rssBytes: 0, writeMs: 0 }

  async function start(id) {
    const options = { id, listen: addresses[id], folder: join(root, id) }
    const member = JSON.stringify(id in peers ? { ...options, peers } : options)
    const execArgv = [`--max-old-space-size=${heapMiB}`]
    const child = fork(fileURLToPath(import.meta.url), ['--member', member], { execArgv })
    await once(child, 'message')
    children.set(id, child)
  }
  async function stop(id) {
    children.get(id).kill()
    await once(children.get(id), 'exit')
    children.delete(id)
  }
  async function statusOf(child) {
    child.send('status')
    const [status] = await once(child, 'message')
    peak.delayMs = Math.max(peak.delayMs, status.delayMs)
    peak.rssBytes = Math.max(peak.rssBytes, status.rssBytes)
    return status
  }
  const statuses = () => Promise.all([...children.values()].map(statusOf))
  const highest = async (field) => Math.max(...(await statuses()).map((status) => status[field]))
  async function caughtUp() {
    const commit = await highest('commit')
    while ((await statuses()).some(({ applied }) => applied < commit)) await pause(200)
  }
  async function step(name, work) {
    const termBefore = await highest('term')
    peak = { delayMs: 0, rssBytes: 0, writeMs: 0 }
    const startMs = performance.now()
    await work()
    const seconds = ((performance.now() - startMs) / 1_000).toFixed(1)
    const termAfter = await highest('term')
    if (termAfter !== termBefore) process.exitCode = 1
    console.log(
      `${name}: ${seconds} s, term ${termBefore} -> ${termAfter}, slowest write ${peak.writeMs} ms, longest delay ${peak.delayMs} ms, peak RSS ${megabytes(peak.rssBytes)} MB`,
    )
  }

  const file = join(root, 'backup')
  const fileBytes = await writeBackup(runtime.disk, file, encodeChunks(encodeLines(backupLines)))
  await Promise.all(Object.keys(peers).map(start))
  while ((await highest('commit')) < 2) await pause(200)
  const members = Object.values(peers)
  const operator = clusterOperator(runtime, { members })
  await step('restore from a backup', () => operator.restore(file).then(caughtUp))
  rmSync(file)
  const stateBytes = await highest('stateBytes')
  console.log(
    `state ${megabytes(stateBytes)} MB, backup ${megabytes(fileBytes)} MB, heap limit ${heapMiB} MiB, peak RSS of the operator ${megabytes(process.resourceUsage().maxRSS * 1_024)} MB`,
  )

  const { records } = clusterStores(runtime, { members, namespace: 'small' })
  let isWriting = true
  async function write() {
    for (; isWriting; await pause(50)) {
      const startMs = performance.now()
      await records.add('s', 'writes', { by: 1 })
      peak.writeMs = Math.max(peak.writeMs, Math.round(performance.now() - startMs))
    }
  }
  const writing = write()
  const commit = await highest('commit')
  async function save(id) {
    const single = clusterOperator(runtime, { members: [addresses[id]] })
    while ((await single.status())[0].report.raft.snapshotIndex < commit) await single.snapshot()
  }
  await step('save on both members', () => Promise.all(Object.keys(peers).map(save)))
  await start('c')
  await step('send to a new member', () => operator.addLearner('c', addresses.c).then(caughtUp))
  await operator.promote('c')
  const follower = (await statuses()).find(({ role }) => role === 'follower').id
  await stop(follower)
  await step('restart a follower', () => start(follower).then(caughtUp))
  await step('back up', () => operator.backup(file))
  rmSync(file)
  await stop(follower)
  isWriting = false
  await writing
  await step('back up a folder', () =>
    backupClusterFolder(runtime, { folder: join(root, follower), path: file }),
  )
  process.exit()
}

await (args.member === undefined ? runBenchmark() : runMember(JSON.parse(args.member)))
