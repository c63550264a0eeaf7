/** Rebuilds on real servers: under SIGKILL with the table in MariaDB, and beside the previous release. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { setTimeout } from 'node:timers/promises'
import { createPool } from 'mysql2/promise'
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { searchIndex } from '../../../../src/api/data.ts'
import { opensearch } from '../../../../src/api/drivers/opensearch.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import {
  engineSuiteWith,
  mariadbServer,
  opensearchServer,
  postgresServer,
} from '../../../../src/api/testing/engines.ts'
import { holdfast } from '../../../../src/index.ts'
import { root } from '../../../docs/samples.ts'
import { importOfEntries } from '../../../golden/entry-point.mjs'
import { builtRelease, previousRelease } from '../../../golden/stores.mjs'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const engines = {
  postgres: { start: postgresServer, driver: postgres },
  opensearch: { start: opensearchServer, driver: opensearch },
}
const first = { fields: { name: 'text', price: 'number' } }
const second = { generation: 2, shards: 2, fields: { name: 'text', brand: 'keyword' } }

/** Answers each line of calls on its input with a line of results. */
const program = `
${importOfEntries}
import { createInterface } from 'node:readline'
const { build, engine, url, namespace, definition, tableUrl } = JSON.parse(process.argv[1])
const load = (path) => importEntry(build, path)
const [{ holdfast }, data, drivers] = await Promise.all(['', 'data', 'drivers/' + engine].map(load))
const pool = tableUrl && (await import('mysql2/promise')).createPool(tableUrl)
const database = pool && { database: (await load('drivers/mariadb')).mariadb(pool) }
const node = holdfast({ namespace, search: drivers[engine](url), ...database })
const source = pool && {
  source: {
    changes: data.tableChanges(node, 'products', { table: 'products', key: 'id' }),
    async load(ids) {
      const [rows] = await pool.query('SELECT id, ?? FROM products WHERE id IN (?)', [Object.keys(definition.fields), ids])
      await new Promise((resolve) => setTimeout(resolve, ids.length))
      return new Map(rows.map(({ id, ...row }) => [id, row]))
    },
  },
}
const index = data.searchIndex(node, 'products', { ...definition, ...source })
await node.start()
// OpenSearch lists a new index before its shards have started, and fails a read of it until then.
const run = ([call, ...given]) =>
  index[call](...given).catch((error) => {
    if (!/503.*all shards failed/.test(error.message)) throw error
    return new Promise((resolve) => setTimeout(resolve, 200)).then(() => run([call, ...given]))
  })
for await (const line of createInterface(process.stdin))
  console.log(JSON.stringify(await Promise.all(JSON.parse(line).map(run))))`

function startProcess(settings) {
  const given = JSON.stringify({ build: root, ...settings })
  const child = spawn(process.execPath, ['--input-type=module', '-e', program, given], {
    cwd: root,
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  const exited = once(child, 'exit')
  const kill = () => child.kill('SIGKILL') && exited
  onTestFinished(async () => void (await kill()))
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]()
  async function callAll(calls) {
    child.stdin.write(`${JSON.stringify(calls)}\n`)
    return JSON.parse((await lines.next()).value)
  }
  const call = async (...given) => (await callAll([given]))[0]
  return { kill, call, callAll, find: (...given) => call('find', ...given) }
}

async function documentsOf(index) {
  const documents = {}
  let after: string | undefined
  do {
    const page = await index.find('', { limit: 1_000, after })
    for (const { id, document } of page.hits) documents[id] = document
    after = page.next
  } while (after !== undefined)
  return documents
}

for (const [engine, { start, driver }] of Object.entries(engines)) {
  engineSuite(engine, `an index on ${engine}`, () => {
    let server: Awaited<ReturnType<typeof start>>
    beforeAll(async () => {
      server = await start()
      return () => server.stop()
    }, 300_000)

    it('equals its table in MariaDB after kills, a deploy and a rollback', {
      timeout: 300_000,
    }, async () => {
      const tables = await mariadbServer()
      const pool = createPool(tables.url)
      onTestFinished(() => pool.end().then(() => tables.stop()))
      await pool.query(
        'CREATE TABLE products (id INT PRIMARY KEY, name TEXT, brand TEXT, price DECIMAL(9, 2))',
      )
      await pool.query(
        "INSERT INTO products SELECT seq, '绿茶 soap', 'Zest', seq FROM seq_1_to_2200",
      )
      const deploy = (definition) =>
        startProcess({
          engine,
          url: server.url,
          namespace: 'shop',
          definition,
          tableUrl: tables.url,
        })
      let step = 0
      async function editUntil(isDone) {
        do {
          const id = 1 + ((++step * 7_919) % 2_300)
          if (step % 3 === 0) await pool.query('DELETE FROM products WHERE id = ?', [id])
          else
            await pool.query("REPLACE INTO products VALUES (?, 'soap', ?, ?)", [
              id,
              `b${step}`,
              step,
            ])
          await setTimeout(50)
        } while (!(await isDone()))
      }
      async function killDuringFill(definition) {
        const running = deploy(definition)
        await editUntil(async () => (await running.call('status')).fill?.done > 0)
        await running.kill()
      }
      async function expectEqual(running, { fields }) {
        await editUntil(async () => !(await running.call('status')).fill)
        await running.call('ready')
        const [rows] = await pool.query('SELECT id, ?? FROM products', [Object.keys(fields)])
        expect(await documentsOf(running)).toEqual(
          Object.fromEntries(rows.map(({ id, ...row }) => [id, row])),
        )
      }
      await killDuringFill(first)
      const old = deploy(first)
      await expectEqual(old, first)
      await killDuringFill(second)
      const next = deploy(second)
      await expectEqual(next, second)
      await expectEqual(old, first)
      await old.kill()
      await editUntil(async () => (await next.call('status')).generations.length === 1)
      await next.kill()
      await expectEqual(deploy(first), first)
    })

    it('loses no write of the previous release during and after a rebuild, and that sees the new writes', {
      timeout: 900_000,
    }, async () => {
      const build = builtRelease(previousRelease)
      const old = startProcess({
        build,
        engine,
        url: server.url,
        namespace: 'mixed',
        definition: first,
      })
      const soap = (price) => ({ name: 'soap', brand: 'Zest', price })
      await old.callAll(Array.from({ length: 600 }, (_, id) => ['set', `p${id}`, soap(id)]))
      const node = holdfast({ namespace: 'mixed', search: driver(server.url), singleton: false })
      onTestFinished(() => node.stop())
      const index = searchIndex(node, 'products', second)
      for (let step = 0; step < 10 || (await index.status()).serving === 1; step++) {
        await old.callAll([
          ['set', `p${step}`, soap(-step)],
          ['delete', `p${599 - step}`],
        ])
        await index.set(`new${step}`, soap(step), { version: 1 })
      }
      await old.callAll([
        ['set', 'late', soap(1)],
        ['delete', 'new0'],
      ])
      const expected = await documentsOf(old)
      expect(expected).toHaveProperty('new1')
      await expect
        .poll(() => documentsOf(index), { timeout: 150_000, interval: 2_000 })
        .toEqual(expected)
      await old.kill()
      await index.drop({ generation: 1 })
      const { total } = await index.find('soap', { where: { brand: 'Zest' } })
      expect(total).toBe(Object.keys(expected).length)
    })
  })
}
