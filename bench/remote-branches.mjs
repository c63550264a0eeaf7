/**
 * A TCC and a saga of two HTTP branches, beside the same calls over `node:http` with no coordinator. Each branch is a process
 * that updates one row of a Postgres with fsync; the log is in a second one. Medians of alternating rounds.
 * `node bench/remote-branches.mjs [rounds] [ms each]`. With `EMPTY=1` the branches respond at once, without a database.
 */
import assert from 'node:assert/strict'
import { fork } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { Agent, createServer, request } from 'node:http'
import process from 'node:process'
import { holdfast } from 'holdfast'
import { postgres } from 'holdfast/drivers/postgres'
import { postgresServer } from 'holdfast/testing/engines'
import { branch, remoteBranch, saga, tcc } from 'holdfast/transactions'
import pg from 'pg'
import { record } from './headline/results.mjs'

const isEmpty = process.env.EMPTY === '1'
const poolOf = (connectionString) =>
  new pg.Pool({ connectionString, idleTimeoutMillis: 0 }).on('error', () => {})
const median = (values) => values.toSorted((a, b) => a - b)[values.length >> 1]

async function serveBranches(url) {
  const pool = poolOf(url)
  await pool.query('CREATE TABLE account (id INT PRIMARY KEY, cents INT, held INT)')
  await pool.query('INSERT INTO account SELECT generate_series(0, 31), 0, 0')
  const text = 'UPDATE account SET cents = cents + $2, held = held + $3 WHERE id = $1'
  const add =
    (cents, held) =>
    async ({ id }, { tx }) =>
      void (await tx.query({ name: 'add', text, values: [id, cents, held] }))
  const database = postgres(pool)
  const node = holdfast({ namespace: 'bench', records: database })
  const hold = branch(node, 'hold', {
    database,
    try: add(0, 1),
    confirm: add(1, -1),
    cancel: add(0, -1),
  })
  const pay = branch(node, 'pay', { database, run: add(1, 0), compensate: add(-1, 0) })
  await node.start()
  const server = createServer((req, res) =>
    isEmpty ? res.end('{}') : (req.url.startsWith('/tcc') ? hold : pay).handle(req, res),
  )
  server.keepAliveTimeout = 600_000
  server.listen(0, '127.0.0.1', () => process.send(server.address().port))
  process.once('disconnect', () => process.exit())
}

function bareCalls(protocol, ports) {
  const agent = new Agent({ keepAlive: true })
  const options = {
    agent,
    host: '127.0.0.1',
    method: 'POST',
    headers: { 'content-type': 'application/json' },
  }
  return async (input) => {
    const gid = randomUUID().replaceAll('-', '')
    const post = (op, at) =>
      new Promise((resolve) => {
        const path = `/${protocol}?gid=${gid}&branch_id=0${at}&op=${op}&trans_type=${protocol}`
        request({ ...options, port: ports[at], path }, (response) => {
          assert.equal(response.statusCode, 200)
          response.resume().once('end', resolve)
        }).end(JSON.stringify(input))
      })
    for (const at of [0, 1]) await post(protocol === 'tcc' ? 'try' : 'action', at)
    if (protocol === 'tcc') await Promise.all([post('confirm', 0), post('confirm', 1)])
  }
}

/** Only a transaction that writes gets an id, so the ids count the log's commits. */
async function measure(log, call, callers, durationMs) {
  const nextXid = async () =>
    Number((await log.query('SELECT pg_snapshot_xmax(pg_current_snapshot()) AS xid')).rows[0].xid)
  const [firstXid, startMs] = [await nextXid(), performance.now()]
  let count = 0
  await Promise.all(
    Array.from({ length: callers }, async (_, id) => {
      for (; performance.now() < startMs + durationMs; count++) await call({ id })
    }),
  )
  const rate = (1_000 * count) / (performance.now() - startMs)
  return { rate, commits: ((await nextXid()) - firstXid) / count }
}

async function compare(rounds = 7, roundMs = 1_500) {
  const settings = { fsync: 'on', synchronous_commit: 'on' }
  const servers = [await postgresServer({ settings }), await postgresServer({ settings })]
  const [log, admin] = servers.map(({ url }) => poolOf(url))
  const ports = []
  for (const name of ['source', 'target']) {
    await admin.query(`CREATE DATABASE ${name}`)
    const child = fork(new URL(import.meta.url), [new URL(`/${name}`, servers[1].url).href])
    ports.push(...(await once(child, 'message')).slice(0, 1))
  }
  const node = holdfast({ namespace: 'bench', records: postgres(log) })
  await node.start()
  const rows = []
  for (const [protocol, define] of Object.entries({ tcc, saga })) {
    const [source, target] = ports.map((port) =>
      remoteBranch(`http://127.0.0.1:${port}/${protocol}`),
    )
    const transfer = define(node, protocol, { version: 1, concurrency: 32 })
      .step('source', { remote: source })
      .step('target', { remote: target })
    const coordinated = async (input) =>
      assert.equal((await transfer.run(input)).status, 'committed')
    const bare = bareCalls(protocol, ports)
    for (const call of [coordinated, bare]) await measure(log, call, 32, 3 * roundMs)
    for (const callers of [1, 32]) {
      const results = []
      while (results.length < rounds) {
        const { rate: bareRate } = await measure(log, bare, callers, roundMs)
        const { rate, commits } = await measure(log, coordinated, callers, roundMs)
        results.push({ rate, bareRate, ratio: rate / bareRate, commits })
      }
      const summary = (key) => [key, Number(median(results.map((one) => one[key])).toPrecision(3))]
      rows.push({ protocol, callers, ...Object.fromEntries(Object.keys(results[0]).map(summary)) })
      const [metric, { rate, bareRate }] = [`${protocol} by ${callers}`, rows.at(-1)]
      record({ metric, contestant: 'Holdfast', value: rate })
      record({ metric, contestant: 'the same calls without a coordinator', value: bareRate })
    }
  }
  console.table(rows)
  await node.stop()
  await Promise.all(servers.map((server) => server.stop()))
  process.exit()
}

await (process.send
  ? serveBranches(process.argv[2])
  : compare(...process.argv.slice(2).map(Number)))
