/**
 * The command line, the console's API and the features' own `find` show the same state of all stored work, and an action
 * takes only what was shown.
 */
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { mysql } from '../../../src/api/drivers/mysql.ts'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { redis } from '../../../src/api/drivers/redis.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { job, schedules, workflow } from '../../../src/api/jobs.ts'
import { outbox, queue, webhook } from '../../../src/api/messaging.ts'
import {
  engineSuiteWith,
  mysqlServer,
  postgresServer,
  redisServer,
} from '../../../src/api/testing/engines.ts'
import { findTransactions, saga, tcc } from '../../../src/api/transactions.ts'
import { refuse } from '../../../src/index.ts'
import { nodeOn, servedConsole } from './stored-work.ts'

const main = fileURLToPath(new URL('../../../dist/tools/cli/main.js', import.meta.url))
/** All work has this id, under a name that says which status it gets. So one command shows it all. */
const id = 'x'
const until = (check) => vi.waitUntil(check, { timeout: 60_000, interval: 25 })
const fail = () => Promise.reject(new Error('down'))
const done = () => {}
const hang = (signal) => new Promise((resolve) => signal.addEventListener('abort', resolve))
const retry = { baseMs: 5, capMs: 5, parkAfter: 2 }

/** `prepare` brings the work into its status. `read` gives that status as the feature's own methods tell it. */
interface Case {
  readonly kind: string
  readonly status: string
  readonly name: string
  prepare(): Promise<unknown>
  read(): Promise<string | undefined>
  readonly find?: () => Promise<unknown>
}

function jobCases(node): Case[] {
  const handlers = { running: (_, { signal }) => hang(signal), completed: done, failed: fail }
  return ['waiting', 'delayed', 'running', 'completed', 'failed', 'cancelled'].map((status) => {
    const name = `job-${status}`
    const feature = job(node, name)
    if (status in handlers) feature.consume(handlers[status], { attemptsMax: 1 })
    async function prepare() {
      await feature.begin(1, { id, delayMs: status === 'delayed' ? 3_600_000 : 0 })
      if (status === 'cancelled') await feature.cancel(id)
    }
    return {
      kind: 'job',
      status,
      name,
      prepare,
      read: async () => (await feature.find(id))?.status,
    }
  })
}

function workflowCases(node): Case[] {
  const once = { attemptsMax: 1 }
  const bodies = {
    waiting: done,
    delayed: done,
    cancelled: done,
    completed: done,
    running: (flow) => flow.waitForSignal('paid'),
    failed: (flow) => flow.step('a', fail, once),
    async parked(flow) {
      await flow.step('a', done, { pivot: true })
      await flow.step('b', fail, once)
    },
    async compensating(flow) {
      await flow.step('a', done, { compensate: (_, { signal }) => hang(signal) })
      await flow.step('b', fail, once)
    },
  }
  return Object.entries(bodies).map(([status, body]) => {
    const name = `run-${status}`
    const feature = workflow(node, name, {}, async (_, flow) => body(flow))
    async function prepare() {
      if (status === 'waiting') await feature.pause()
      const isDelayed = status === 'delayed' || status === 'cancelled'
      await feature.begin(1, { id, delayMs: isDelayed ? 3_600_000 : 0 })
      if (status === 'cancelled') await feature.cancel(id)
    }
    return {
      kind: 'workflow',
      status,
      name,
      prepare,
      read: async () => (await feature.find(id))?.status,
    }
  })
}

function transactionCase(status: string, name: string, feature): Case {
  const find = () => feature.find(id)
  async function prepare() {
    await feature.begin(1, { id, tags: { order: 'o-7' } })
    if (status === 'mixed') await until(() => feature.force(id, 'by hand'))
  }
  async function read() {
    const { status, end, steps } = await find()
    return end?.status ?? (status === 'running' && steps[0].attempts > 3 ? 'failing' : status)
  }
  return { kind: 'saga', status, name, prepare, read, find }
}

function transactionCases(node, hasTcc: boolean): Case[] {
  const sagaSteps = {
    running: { run: (_, { signal }) => hang(signal), compensate: done, timeoutMs: 600_000 },
    committed: { run: done, compensate: done },
    'rolled-back': { run: () => refuse('no'), compensate: done },
    parked: { run: fail, pivot: true, retry },
    mixed: { run: fail, pivot: true, retry },
  }
  const tccSteps = {
    failing: { try: done, confirm: fail, cancel: done },
    committed: { try: done, confirm: done, cancel: done },
    'rolled-back': { try: () => refuse('no'), confirm: done, cancel: done },
  }
  const define = (feature, steps) =>
    Object.entries(steps).map(([status, step]) => {
      const name = `${feature.name}-${status}`
      return transactionCase(status, name, feature(node, name).step('a', step))
    })
  return [...define(saga, sagaSteps), ...(hasTcc ? define(tcc, tccSteps) : [])]
}

function messageCases(node): Case[] {
  const handlers = { 'in-flight': (_, { signal }) => hang(signal), dead: fail }
  return ['waiting', 'delayed', 'blocked', 'in-flight', 'dead'].map((status) => {
    const name = `queue-${status}`
    const feature = queue(node, name)
    if (status in handlers) feature.consume(handlers[status], { attemptsMax: 1 })
    async function prepare() {
      if (status === 'blocked') await feature.send(0, { key: 'k' })
      await feature.send(1, {
        id,
        ...{ blocked: { key: 'k' }, delayed: { delayMs: 3_600_000 } }[status],
      })
    }
    async function read() {
      const { inFlight, delayed, dead, waiting } = await feature.stats()
      const counts = { dead, delayed, 'in-flight': inFlight, blocked: waiting === 2, waiting }
      return Object.keys(counts).find((key) => counts[key])
    }
    return { kind: 'message', status, name, prepare, read }
  })
}

function webhookCases(node, host: string): Case[] {
  return Object.entries({ delivered: 204, 'given-up': 410, waiting: 503 }).map(([status, code]) => {
    const name = `webhook-${status}`
    const feature = webhook(node, name, { secrets: [`whsec_${'A'.repeat(32)}`], allow: [host] })
    const prepare = () => feature.send({}, { id, to: `http://${host}/${code}` })
    return {
      kind: 'webhook',
      status,
      name,
      prepare,
      read: async () => (await feature.find(id))?.status,
    }
  })
}

function scheduleCases(node): Case[] {
  const failing = job(node, 'scheduled')
  failing.consume(fail, { attemptsMax: 1 })
  return ['active', 'paused', 'failing'].map((status) => {
    const name = `schedule-${status}`
    const feature = schedules(node, name, { to: failing })
    async function prepare() {
      await feature.set(id, { cron: '0 0 29 2 *', timeZone: 'UTC' })
      if (status === 'paused') await feature.pause(id)
      if (status === 'failing') await feature.trigger(id)
    }
    async function read() {
      if ((await feature.find(id)).isPaused) return 'paused'
      return status === 'failing' && (await failing.stats()).failed > 0 ? 'failing' : 'active'
    }
    return { kind: 'schedule', status, name, prepare, read }
  })
}

/** No relay has these outboxes, so their rows stay. An outbox has no `find`. */
function outboxCases(node): Case[] {
  outbox(node, 'creates-the-table')
  return ['stuck', 'dead'].map((status) => {
    const name = `outbox-${status}`
    const isDead = status === 'dead'
    const text =
      'INSERT INTO holdfast_outbox (outbox, target, id, message, at, reason) VALUES (?, ?, ?, ?, ?, ?)'
    const values = [
      `billing/${name}${isDead ? '.dead' : ''}`,
      'queue/q',
      id,
      '{}',
      1,
      isDead ? 'too large' : null,
    ]
    const prepare = async () => (await node.port('database')).run({ text, values })
    return { kind: 'outbox', status, name, prepare, read: async () => status }
  })
}

function agreeOn(engine: string, start, driver): void {
  const stops: (() => unknown)[] = []
  let [store, app, served, cases] = []

  function command(words: string) {
    const args = [
      main,
      ...words.split(' '),
      '--json',
      '--store',
      store.url,
      '--namespace',
      'billing',
    ]
    return new Promise((resolve) =>
      execFile(process.execPath, args, (error, out, errors) => {
        const lines = out
          .split('\n')
          .filter(Boolean)
          .map((line) => JSON.parse(line))
        resolve({ code: error?.code ?? 0, lines, errors })
      }),
    )
  }

  async function api(route: string, parameters: object, body?: object) {
    const url = `${served.url}?api=work/${route}&${new URLSearchParams(parameters)}`
    const post = { method: 'POST', headers: { 'content-type': 'application/json' } }
    const response = await fetch(url, body && { ...post, body: JSON.stringify(body) })
    const { output, error } = await response.json()
    expect(error).toBeUndefined()
    return output
  }

  beforeAll(async () => {
    store = await start()
    const partner = createServer(({ url }, response) =>
      response.writeHead(Number(url.slice(1))).end(),
    )
    await new Promise((resolve) => partner.listen(0, '127.0.0.1', resolve))
    app = nodeOn(driver(store.url))
    stops.push(
      store.stop,
      () => partner.close(),
      () => app.stop({ drainMs: 0 }),
    )
    cases = [
      ...jobCases(app),
      ...workflowCases(app),
      ...transactionCases(app, engine !== 'redis'),
      ...messageCases(app),
      ...webhookCases(app, `127.0.0.1:${partner.address().port}`),
      ...scheduleCases(app),
      ...(engine === 'redis' ? [] : outboxCases(app)),
    ]
    await app.start()
    await Promise.all(cases.map(({ prepare }) => prepare()))
    for (const { name, status, read } of cases)
      await vi.waitFor(async () => expect(await read(), name).toBe(status), { timeout: 30_000 })
    served = await servedConsole(nodeOn(driver(store.url)))
    stops.push(served.close)
  }, 300_000)
  afterAll(async () => {
    for (const stop of stops.reverse()) await stop()
  }, 60_000)

  it('shows one status in the lists, counts, searches, pages and commands', async () => {
    const [shown, named] = await Promise.all([command(`work show ${id}`), command('work names')])
    const { entries: found } = await api('find', { id })
    // After a minute, as on a busy machine, a running transaction is old.
    const statusesIn = (entries, name) =>
      entries
        .filter((entry) => entry.name === name)
        .map(({ status }) => status.replace('old', 'running'))
    const overviews = {}
    for (const { kind, name, status } of cases) {
      overviews[kind] ??= await api('names', { kind })
      const listed = []
      for (const item of overviews[kind].statuses) {
        const { entries } = await api('list', { kind, name, status: item.status })
        listed.push(...entries)
        const { counts } = overviews[kind].names.find((other) => other.name === name)
        if (item.status === 'old' || (kind === 'saga' && status === 'running')) continue
        expect(counts[item.status], `${name} ${item.status}`).toBe(entries.length)
        expect(named.lines.find((line) => line.name === name).counts[item.status]).toBe(
          entries.length,
        )
      }
      const views = [
        listed.filter((entry) => entry.id === id),
        found,
        shown.lines,
        [await api('show', { kind, name, id })],
      ]
      expect(
        views.map((entries) => statusesIn(entries, name)),
        name,
      ).toEqual(views.map(() => [status]))
    }
  }, 300_000)

  it('gives a transaction the same decision and end everywhere, and finds it by a tag', async () => {
    const [shown, listed, tagged] = await Promise.all(
      [`transactions show ${id}`, 'transactions list', 'work show o-7'].map(command),
    )
    const essence = ({ name, status, decision, tags, end }) => ({
      name,
      status,
      decision,
      tags,
      end: end?.status,
    })
    const sorted = (views) => views.map(essence).sort((a, b) => a.name.localeCompare(b.name))
    const own = sorted(await Promise.all(cases.flatMap(({ find }) => find?.() ?? [])))
    const others = [
      shown.lines,
      listed.lines,
      tagged.lines.map((line) => line.transaction),
      await findTransactions(app, id),
    ]
    for (const views of others) expect(sorted(views)).toEqual(own)
    if (engine !== 'redis')
      expect(own.find(({ name }) => name === 'tcc-failing')).toMatchObject({
        status: 'running',
        decision: 'committed',
      })
  }, 300_000)

  it('discards only the job that is still as it was shown', async () => {
    let isBroken = true
    const exporting = job(app, 'export')
    exporting.consume(() => isBroken && fail(), { attemptsMax: 1 })
    for (const id of ['a', 'b']) await exporting.run(1, { id })
    const list = { kind: 'job', name: 'export' }
    const { entries } = await api('list', { ...list, status: 'failed' })
    isBroken = false
    await exporting.retry('a')
    await exporting.wait('a')
    const target = {
      ids: entries.map(({ id }) => id),
      revisions: entries.map(({ revision }) => revision),
    }
    expect(await api('act', {}, { ...list, action: 'discard', ...target })).toMatchObject({
      applied: 1,
      reasons: [{ id: 'a', text: expect.stringContaining('is now completed') }],
    })
    expect((await command('work discard job export a --status failed')).code).toBe(1)
    expect([(await exporting.find('a'))?.status, await exporting.find('b')]).toEqual([
      'completed',
      undefined,
    ])
  }, 300_000)

  it('tells two dead letters of one id apart', async () => {
    const orders = queue(app, 'orders')
    orders.consume((reason) => refuse(reason), { concurrency: 1 })
    // Through the port, because `send` would take the second for a repeat.
    for (const reason of ['no stock', 'no card'])
      await (await app.port('queues')).publish('orders', {
        id: 'o-4',
        body: JSON.stringify(reason),
      })
    await until(async () => (await orders.stats()).dead === 2)
    const list = { kind: 'message', name: 'orders' }
    const errors = async () =>
      (await api('list', { ...list, status: 'dead' })).entries.map(({ error }) => error)
    expect((await command('work discard message orders o-4')).errors).toContain('several entries')
    const [oldest] = (await api('list', { ...list, status: 'dead' })).entries.slice(-1)
    expect(
      (await command(`work discard message orders o-4 --revision ${oldest.revision}`)).code,
    ).toBe(0)
    expect(await errors()).toEqual([expect.stringContaining('no card')])
  }, 300_000)
}

async function sqliteFile() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-agreement-'))
  return { url: `${folder}/billing.db`, stop: () => rmSync(folder, { recursive: true }) }
}

const engineSuite = engineSuiteWith(describe)
describe('sqlite', () => agreeOn('sqlite', sqliteFile, sqlite))
engineSuite('redis', 'redis', () => agreeOn('redis', redisServer, redis))
engineSuite('postgres', 'postgres', () => agreeOn('postgres', postgresServer, postgres))
engineSuite('mysql', 'mysql', () => agreeOn('mysql', mysqlServer, mysql))
