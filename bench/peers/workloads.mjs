// Workloads on SQLite beside `node:cluster` and bare `spawn`, neither of which has a store or knows other machines: the time
// until four new copies have connected, and until a killed one is back. Then the processor time of placement at its limits.
//
//   node bench/peers/workloads.mjs
//
// Scaling is bound by the start of Node. A restart also waits for the backoff of 100 ms, which the others do not have.
import { spawn } from 'node:child_process'
import cluster from 'node:cluster'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { agent, workload } from '../../dist/api/compute.js'
import { sqlite } from '../../dist/api/drivers/sqlite.js'
import { nextPlan } from '../../dist/features/workloads/workload/placement.js'
import { emptyPlan } from '../../dist/features/workloads/workload/records.js'
import { limits, toSpecification } from '../../dist/features/workloads/workload/specification.js'
import { holdfast } from '../../dist/index.js'
import { bench, check, median, now, root, until } from './lib.mjs'

const pids = new Set()
let connectedAt = 0
const server = createServer((socket) =>
  socket.once('data', (data) => {
    pids.add(Number(data))
    connectedAt = now()
    socket.on('error', () => {}).on('close', () => pids.delete(Number(data)))
  }),
)
await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve))
const exec = `${root}/copy.cjs`
writeFileSync(
  exec,
  `require('net').connect(${server.address().port}, '127.0.0.1').write('' + process.pid)`,
)
cluster.setupPrimary({ exec, execArgv: [] })

function respawning(start) {
  const keep = () => start().on('exit', (_, signal) => signal === 'SIGKILL' && keep())
  function scale(copies) {
    for (const pid of pids) process.kill(pid)
    Array.from({ length: copies }, keep)
  }
  return { scale }
}

async function onAgent() {
  const node = holdfast({ namespace: 'bench', otherwise: sqlite(`${root}/plan.db`), observe: [] })
  const command = [process.execPath, exec]
  const { scale } = workload(node, 'copy', { command, copies: 0 })
  agent(node, 'here', { allow: [command] })
  await node.start()
  return { scale, close: () => node.stop() }
}

async function sample({ scale }, copies, kills) {
  let began = now()
  await scale(copies)
  await until(() => pids.size === copies)
  if (kills) {
    began = now()
    process.kill([...pids][0], 'SIGKILL')
    await until(() => connectedAt > began && pids.size === copies)
  }
  await scale(0)
  await until(() => pids.size === 0)
  return { value: connectedAt - began }
}

await bench({
  subject: 'workloads',
  rounds: 7,
  contestants: [
    { name: 'spawn', floor: true, open: () => respawning(() => spawn(process.execPath, [exec])) },
    {
      name: 'node:cluster',
      version: process.version,
      open: () => respawning(() => cluster.fork()),
    },
    { name: 'holdfast', open: onAgent },
  ],
  measures: [
    { metric: 'scale-to-4', unit: 'ms', better: 'lower', run: (one) => sample(one, 4, false) },
    { metric: 'restart', unit: 'ms', better: 'lower', run: (one) => sample(one, 1, true) },
  ],
})
server.close()

const specification = toSpecification('', { command: ['run'], needs: { cpu: 1 } })
const idle = {
  term: 't',
  allow: [['run']],
  offers: { cpu: 4, memoryMb: 1, labels: {} },
  copies: [],
}
const reports = Array.from({ length: limits.agentsMax }, (_, at) => ({
  value: { ...idle, name: `agent-${at}` },
}))
let [plan, ids] = [emptyPlan, 0]
for (const [round, wanted] of Object.entries({
  'place all': limits.copiesMax,
  'change nothing': limits.copiesMax,
  'retire all': 0,
})) {
  const input = {
    plan,
    reports,
    definitions: [{ name: 'web', revision: 'r', specification, wanted }],
    newId: () => ++ids,
  }
  const times = Array.from({ length: 5 }, () => {
    const before = process.cpuUsage()
    plan = nextPlan(input).plan
    return process.cpuUsage(before).user / 1_000
  })
  check(plan.copies.filter(({ isLeaving }) => !isLeaving).length === wanted, round)
  console.log(
    JSON.stringify({
      round,
      copies: limits.copiesMax,
      agents: limits.agentsMax,
      cpuMs: median(times),
    }),
  )
}
