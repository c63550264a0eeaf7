/** The previous release and this checkout, on both sides of the wire and on one log. */

import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import {
  type EngineServer,
  engineSuiteWith,
  mysqlServer,
  postgresServer,
} from '../../../../src/api/testing/engines.ts'
import { importEntry } from '../../../golden/entry-point.mjs'
import { builtRelease, previousRelease } from '../../../golden/stores.mjs'
import { build } from '../../jobs/disturbances/run.ts'
import { listen } from '../branch/fixture.ts'
import { query } from '../disturbances/databases.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const patiently = { timeout: 120_000, interval: 100 }
const protocols = ['saga', 'tcc', 'twoPhaseCommit']
const builds = {}
let runs = 0

async function load(folder: string) {
  const modules = ['', 'transactions', 'drivers/postgres', 'drivers/mysql']
  return Object.assign({}, ...(await Promise.all(modules.map((name) => importEntry(folder, name)))))
}

beforeAll(async () => {
  builds.old = await load(builtRelease(previousRelease))
  builds.new = await load(build)
}, 900_000)

async function setUp(engine: string, url: string) {
  const namespace = `wire_${++runs}`
  await query(url, `CREATE TABLE ${namespace} (id SERIAL PRIMARY KEY, entry VARCHAR(100))`)
  function start(name: string) {
    const { holdfast, [engine]: driver } = builds[name]
    const database = driver(url)
    const node = holdfast({ namespace, otherwise: database, observe: [] })
    onTestFinished(() => node.stop())
    return { ...builds[name], node, database }
  }

  /** The first phase and the second of each protocol go to replicas of their own. */
  async function serve(first: string, second: string, isDown = (_: string) => false) {
    const replicas = [first, second].map((name) => {
      const { branch, refuse, node, database } = start(name)
      const input = z.object({ units: z.coerce.number() })
      const log =
        (what: string) =>
        async ({ units }, { tx, result }) => {
          if (units > 5) throw refuse('sold out', { left: 5 })
          await tx.query(
            `INSERT INTO ${namespace} (entry) VALUES ('${what} ${units + 1} ${result?.hold ?? '-'}')`,
          )
          return { hold: 'FAILURE' }
        }
      const common = { database, input }
      return {
        saga: branch(node, 'saga', { ...common, run: log('run'), compensate: log('compensate') }),
        tcc: branch(node, 'tcc', {
          ...common,
          try: log('try'),
          confirm: log('confirm'),
          cancel: log('cancel'),
        }),
        xa: branch(node, 'xa', { ...common, prepare: log('prepare') }),
      }
    })
    return listen((request, response) => {
      const { op, trans_type } = Object.fromEntries(new URLSearchParams(request.url.slice(2)))
      if (isDown(request.url)) return void response.writeHead(425).end()
      return replicas[/try|action/.test(op) ? 0 : 1][trans_type].handle(request, response)
    })
  }

  function define(name: string, service: string) {
    const { node, remoteBranch, ...api } = start(name)
    const remote = remoteBranch(service, { fetch })
    const transactions = protocols.map((protocol) =>
      api[protocol](node, protocol, {
        version: 1,
        ttlMs: 3_000,
      })
        .step('a', { remote, input: () => ({ units: '1' }) })
        .step('b', { remote, input: (units) => ({ units }) }),
    )
    return { node, transactions }
  }

  async function entries(): Promise<string[]> {
    const rows = await query(url, `SELECT entry FROM ${namespace}`)
    return rows.map(({ entry }) => entry).sort()
  }
  return { serve, define, entries }
}

const committed = ['run', 'try', 'prepare']
  .flatMap((what) => [`${what} 2 -`, `${what} 3 -`])
  .concat('confirm 2 FAILURE', 'confirm 3 FAILURE')
const rolledBack = ['run 2 -', 'compensate 2 FAILURE', 'try 2 -', 'cancel 2 FAILURE']

for (const [engine, startServer] of [
  ['postgres', postgresServer],
  ['mysql', mysqlServer],
] as const) {
  engineSuite(engine, `two releases on ${engine}`, () => {
    let server: EngineServer
    beforeAll(async () => {
      server = await startServer()
    })
    afterAll(() => server.stop())

    it.each([
      ['old', 'new', 'new'],
      ['new', 'old', 'old'],
      ['new', 'new', 'old'],
      ['new', 'old', 'new'],
    ])('coordinator: %s, first phase: %s, second phase: %s', async (coordinator, first, second) => {
      const { serve, define, entries } = await setUp(engine, server.url)
      for (const transaction of define(coordinator, await serve(first, second)).transactions) {
        expect(await transaction.run(2)).toMatchObject({
          status: 'committed',
          results: { a: { hold: 'FAILURE' } },
        })
        expect(await transaction.run(9)).toEqual({ status: 'rolled-back', reason: 'sold out' })
      }
      expect(await entries()).toEqual([...committed, ...rolledBack].sort())
    })

    it.each([
      ['old', 'new', 'new'],
      ['old', 'new', 'old'],
      ['new', 'old', 'new'],
    ])(
      'what the %s release began, the %s one finishes with the %s branch',
      async (before, after, second) => {
        const { serve, define, entries } = await setUp(engine, server.url)
        const held = new Set<string>()
        let holds = (url: string) =>
          /op=(confirm|commit)|020000&op=action&trans_type=saga/.test(url)
        const service = await serve(
          before,
          second,
          (url) => holds(url) && Boolean(held.add(url.slice(0, 38))),
        )
        const first = define(before, service)
        for (const transaction of first.transactions) await transaction.begin(2, { id: 'decided' })
        await expect.poll(() => held.size, patiently).toBe(3)
        holds = (url) => /op=(confirm|commit)|020000&op=(try|action)/.test(url)
        for (const transaction of first.transactions)
          await transaction.begin(9, { id: 'undecided' })
        await expect.poll(() => held.size, patiently).toBe(6)
        await first.node.stop({ drainMs: 0 })
        holds = () => false
        const { node, transactions } = define(after, service)
        await node.start()
        for (const transaction of transactions) {
          expect((await transaction.wait('decided')).status).toBe('committed')
          expect((await transaction.wait('undecided')).status).toBe('rolled-back')
        }
        expect(await entries()).toEqual([...committed, ...rolledBack].sort())
      },
    )
  })
}
