/**
 * The crash matrix on real servers. Before and after each durable write the coordinator is killed, or stands still
 * until another has taken over, or the database of that write is killed. `--all` runs every cell, else a sample.
 */
import { fork } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as passMs } from 'node:timers/promises'
import mysql from 'mysql2/promise'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import {
  type EngineServer,
  engineSuiteWith,
  mariadbServer,
  mysqlServer,
  postgresServer,
} from '../../../../src/api/testing/engines.ts'
import { until } from '../../../../src/testing/engines/until.ts'

interface Result {
  readonly status?: string
  readonly labels?: string[]
  readonly stopped?: string
}
type Coordinator = Awaited<ReturnType<typeof coordinator>>
interface Fixture {
  readonly protocol: string
  readonly servers: readonly EngineServer[]
  readonly file: string
  readonly second: Coordinator
  first: Coordinator
}

const table = 'CREATE TABLE booking (id VARCHAR(50), cents INT, held INT)'
/** The test server of MySQL requires a primary key, as managed ones do. */
const keyedTable = table.replace(/\)$/, ', row_id INT AUTO_INCREMENT PRIMARY KEY INVISIBLE)')
let transfers = 0

async function coordinator(protocol: string, servers: readonly EngineServer[], file: string) {
  const program = new URL('./transfer.live-child.mjs', import.meta.url)
  const child = fork(program, [protocol, ...servers.map(({ url }) => url), file], { execArgv: [] })
  onTestFinished(() => void child.kill('SIGKILL'))
  const results: Result[] = []
  child.on('message', (result: Result) => results.push(result))
  const next = () => until('the coordinator answers', 90_000, () => results.shift())
  await next()
  function run(input: object, at?: string): Promise<Result> {
    child.send({ input, at })
    return next()
  }
  return { child, next, run }
}

async function rowsOf({ url }: EngineServer, text: string): Promise<Record<string, unknown>[]> {
  if (url.startsWith('mysql')) {
    const connection = await mysql.createConnection(url)
    return (await connection.query(text).finally(() => connection.end()))[0] as never
  }
  const client = new pg.Client(url)
  await client.connect()
  return (await client.query(text).finally(() => client.end())).rows
}

/** On a slow machine the second coordinator may take over before the first gets there: that is not the cell. */
function transferUntil({ first }: Fixture, isRefused: boolean, at: string) {
  return until(`a transfer reaches "${at}"`, 90_000, async () => {
    const input = { id: `t${++transfers}`, isRefused }
    return (await first.run(input, at)).stopped === at && input
  })
}

async function cell(
  fixture: Fixture,
  isRefused: boolean,
  at: string,
  fault: string,
): Promise<void> {
  const { protocol, servers, file, first, second } = fixture
  const input = await transferUntil(fixture, isRefused, at)
  await until('it stands', 30_000, () =>
    /\) T /.test(readFileSync(`/proc/${first.child.pid}/stat`, 'utf8')),
  )
  if (fault === 'kill') first.child.kill('SIGKILL')
  if (fault === 'database') {
    const server = servers[at.includes('target') ? 1 : 0]
    await server?.kill()
    first.child.kill('SIGCONT')
    await server?.restart()
  }
  const ending = until('the end is known', 90_000, async () => {
    const { status } = await second.run(input)
    return status !== 'unknown' && status
  })
  if (fault === 'kill') fixture.first = await coordinator(protocol, servers, file)
  // The participants of a TCC or saga stand still with it, perhaps with a row lock. Branches are taken from it.
  await Promise.race([ending, ...(/^(tcc|saga)/.test(protocol) ? [passMs(2_000)] : [])])
  first.child.kill('SIGCONT')
  const status = await ending
  const what = `${fault} ${at}: ${status}`
  if (fault !== 'kill') expect([status, 'unknown'], what).toContain((await first.next()).status)
  expect(isRefused ? ['rolled-back'] : ['committed', 'rolled-back'], what).toContain(status)
  await expectBooks(fixture, input.id, status === 'committed', what)
}

async function expectBooks(
  { protocol, servers, file }: Fixture,
  id: string,
  isCommitted: boolean,
  what: string,
) {
  const sums = `SELECT SUM(cents) AS cents, SUM(held) AS held FROM booking WHERE id = '${id}'`
  for (const [index, server] of servers.entries()) {
    const [row] = await rowsOf(server, sums)
    expect([Number(row?.cents), Number(row?.held)], what).toEqual([
      isCommitted ? [-5, 5][index] : 0,
      0,
    ])
    const prepared = server.url.startsWith('mysql') ? 'XA RECOVER' : 'TABLE pg_prepared_xacts'
    expect(await rowsOf(server, prepared), what).toEqual([])
  }
  if (protocol !== 'last-resource') return
  const last = new DatabaseSync(file, { timeout: 5_000 })
  expect(Number(last.prepare(sums).get().cents), what).toBe(Number(isCommitted))
  last.close()
}

for (const [engine, start] of [
  ['postgres', postgresServer],
  ['mariadb', mariadbServer],
  ['mysql', mysqlServer],
] as const) {
  engineSuiteWith(describe, { controlled: true })(
    ['postgres', engine],
    `from postgres to ${engine}`,
    () => {
      const isFull = engine === 'mariadb' && process.env.HOLDFAST_TEST_ENGINES === 'all'
      const servers: EngineServer[] = []
      let folder = ''
      beforeAll(async () => {
        folder = mkdtempSync(join(tmpdir(), 'holdfast-commit-'))
        new DatabaseSync(join(folder, 'last.db')).exec(table)
        servers.push(await postgresServer(), await start())
        await rowsOf(servers[0], table)
        await rowsOf(servers[1], engine === 'mysql' ? keyedTable : table)
      })
      afterAll(async () => {
        await Promise.all(servers.map((server) => server.stop()))
        rmSync(folder, { recursive: true, force: true })
      })

      const rows = [
        ['tcc', false, 14, 'after source apply'],
        ['two-phase', false, 14, 'after target prepare'],
        ['last-resource', false, 20, 'after file commit'],
        ['three-phase', false, 20, 'after source note'],
        ['saga', true, 20, 'after target undo'],
        ['saga-logged-in-target', false, 12, ''],
        ['tcc', true, 12, ''],
        ['two-phase', true, 10, ''],
      ] as const
      it.each(rows.slice(0, isFull ? undefined : 5))(
        'TP-2, TC-8, TH-1, SG-1: %s; refused: %s; %i fail points',
        async (protocol, isRefused, points, sample) => {
          const file = join(folder, 'last.db')
          const first = await coordinator(protocol, servers, file)
          const labels = await until('a transfer without a takeover', 60_000, async () => {
            const { status, labels = [] } = await first.run({ id: `t${++transfers}`, isRefused })
            // On a slow machine a transfer can time out, and its rollback has other fail points.
            if (status !== (isRefused ? 'rolled-back' : 'committed')) return false
            return new Set(labels).size === points && new Set(labels)
          })
          const fixture = {
            protocol,
            servers,
            file,
            first,
            second: await coordinator(protocol, servers, file),
          }
          for (const at of isFull ? labels : [sample]) {
            // A file has no server to kill.
            for (const fault of ['pause', ...(at.includes('file') ? [] : ['database']), 'kill']) {
              await cell(fixture, isRefused, at, fault).catch((cause) => {
                throw new Error(`the cell "${fault} ${at}" failed`, { cause })
              })
            }
          }
        },
        900_000,
      )
    },
  )
}
