/**
 * The processor time of a group-by over a CSV file as a `sqlJob`, beside the same statement on DuckDB alone. Each sample is a
 * new process with one DuckDB thread, and every answer is checked.
 *
 *   node bench/sql-job.mjs [--megabytes 200] [--rounds 5]
 *
 * The value is the time from the call to the last row, in a process that has started. `processSeconds` also has the start of
 * the process, which for Holdfast loads the package and creates a SQLite store.
 */
import { deepStrictEqual } from 'node:assert'
import { execFileSync } from 'node:child_process'
import { appendFileSync, mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { duckdbInstance, install } from '../tests/features/batch/sql-engines/install.mjs'

const { values } = parseArgs({
  options: {
    megabytes: { type: 'string', default: '200' },
    sample: { type: 'string' },
    file: { type: 'string' },
  },
  strict: false,
})
const sql = 'select sku, sum(cents) as cents from read_csv(?) group by sku order by sku'
const cpuSeconds = ({ user, system }) => (user + system) / 1e6

/** Each prepares its process, and returns the work that is measured. */
const starts = {
  async duckdb(instance, file) {
    const connection = await instance.connect()
    return async () => (await connection.runAndReadAll(sql, [file])).getRowObjects()
  },
  async holdfast(instance, file) {
    const { holdfast } = await import('holdfast')
    const { duckdb, sqlJob } = await import('holdfast/compute')
    const node = holdfast({ namespace: 'bench', observe: [] })
    const reports = sqlJob(node, 'reports', { engine: duckdb(instance) })
    await node.start()
    return async () => {
      const rows = []
      for await (const row of await reports.run({ sql, parameters: [file] })) rows.push(row)
      return rows
    }
  },
}

async function sample(name, file) {
  const work = await starts[name](await duckdbInstance(':memory:', { threads: '1' }), file)
  const before = process.cpuUsage()
  const rows = await work()
  const value = cpuSeconds(process.cpuUsage(before))
  const processSeconds = cpuSeconds(process.cpuUsage())
  const result = rows.map(({ sku, cents }) => [sku, Number(cents)])
  process.stdout.write(JSON.stringify({ value, processSeconds, answer: result }), () =>
    process.exit(),
  )
}

/** @returns the sums of its 1,000 keys. */
function writeSales(file, sizeBytes) {
  const sums = new Map()
  writeFileSync(file, 'id,sku,country,day,quantity,cents\n')
  for (let id = 0, written = 0; written < sizeBytes;) {
    let text = ''
    for (; text.length < 2 ** 20; id++) {
      const [sku, cents] = [`sku-${1_000 + ((id * 7_919) % 1_000)}`, (id * 31) % 99_991]
      sums.set(sku, (sums.get(sku) ?? 0) + cents)
      text += `order-${1e9 + id},${sku},NL,2026-11-${10 + (id % 19)},${1 + (id % 9)},${cents}\n`
    }
    appendFileSync(file, text)
    written += text.length
  }
  return [...sums].sort()
}

async function compare() {
  const { bench, root } = await import('./peers/lib.mjs')
  install()
  const file = join(root, 'sales.csv')
  const expected = writeSales(file, Number(values.megabytes) * 1e6)
  function run({ name }) {
    const program = [fileURLToPath(import.meta.url), '--sample', name, '--file', file]
    const cwd = mkdtempSync(join(root, 'sample-'))
    const { answer: result, ...times } = JSON.parse(
      execFileSync(process.execPath, program, { cwd }),
    )
    deepStrictEqual(result, expected)
    return times
  }
  await bench({
    subject: 'sql-job',
    rounds: 5,
    contestants: [
      { name: 'duckdb', floor: true, open: () => ({ name: 'duckdb' }) },
      { name: 'holdfast', open: () => ({ name: 'holdfast' }) },
    ],
    measures: [{ metric: 'group-by', unit: 'processor seconds', better: 'lower', warmMs: 0, run }],
  })
}

await (values.sample ? sample(values.sample, values.file) : compare())
