/**
 * `select sku, sum(cents) group by sku` with 1,000 keys, as `mapReduce` and in DuckDB with one thread. Each sample is a whole
 * process, its start included. DuckDB writes the files, and every answer is compared with its own.
 */
import { deepStrictEqual } from 'node:assert'
import { execFileSync } from 'node:child_process'
import { mkdtempSync, statSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const formats = {
  csv: { file: 'sales.csv', copy: 'format csv', reader: 'read_csv' },
  jsonLines: { file: 'sales.jsonl', copy: 'format json', reader: 'read_json' },
  parquet: { file: 'sales.parquet', copy: 'format parquet', reader: 'read_parquet' },
  // Without the option `columns`, so that `map` gets all six.
  wholeParquet: { file: 'whole.parquet', copy: 'format parquet', reader: 'read_parquet' },
}

export const sampleProgram = fileURLToPath(import.meta.url)

export async function connect() {
  const { DuckDBInstance } = createRequire(new URL('../peers/', import.meta.url))(
    '@duckdb/node-api',
  )
  const instance = await DuckDBInstance.create(':memory:', {
    threads: '1',
    autoinstall_known_extensions: 'false',
    autoload_known_extensions: 'false',
  })
  return instance.connect()
}

const contestants = {
  async duckdb(format, path) {
    const sql = `select sku, sum(cents)::double from ${formats[format].reader}($1) group by sku order by sku`
    return (await (await connect()).runAndReadAll(sql, [path])).getRows()
  },
  async holdfast(format, path) {
    const [{ holdfast }, compute] = await Promise.all([
      import('holdfast'),
      import('holdfast/compute'),
    ])
    const { total } = await import('./orders.mjs')
    const node = holdfast({ namespace: 'bench', observe: [] })
    const map = (sale) => [[sale.sku, Number(sale.cents)]]
    const revenue = compute.mapReduce(node, 'revenue', { map, combine: total, reduce: total })
    await node.start()
    const options = format === 'parquet' ? { columns: ['sku', 'cents'] } : {}
    const input = compute[format === 'wholeParquet' ? 'parquet' : format](path, options)
    const result = []
    for await (const pair of await revenue.run(input)) result.push(pair)
    await node.stop()
    return result
  },
}

/** Writes six columns, with as many rows as make the size. */
export async function writeSales(folder, format, sizeBytes) {
  const path = join(folder, formats[format].file)
  const connection = await connect()
  const write = (rows) =>
    connection.run(`copy (
      select i as id, 'sku-' || hash(i) % 1000 as sku, (hash(i, 1) % 9 + 1)::int as quantity, (hash(i, 2) % 9973)::int as cents,
        date '2026-01-01' + (hash(i, 3) % 365)::int as day, 'customer-' || hash(i, 4) % 1000000 as customer
      from range(${rows}) t(i)) to '${path}' (${formats[format].copy})`)
  await write(250_000)
  await write(Math.round((250_000 * sizeBytes) / statSync(path).size))
  connection.closeSync()
  return path
}

/** For `bench` of the harness. Its line `ratioToFloor` is DuckDB's time divided by ours; `timesDuckdb` is the inverse. */
export function compareWithDuckdb(folder, megabytes) {
  const measure = (format) => {
    let path
    let peer
    async function run(_instance, _ms, { name }) {
      path ??= await writeSales(folder, format, megabytes * 1e6)
      const cwd = mkdtempSync(join(folder, 'sample-'))
      const words = [sampleProgram, name, format, path]
      const sample = JSON.parse(execFileSync(process.execPath, words, { cwd }))
      if (name === 'duckdb') peer = sample
      deepStrictEqual(sample.answer, peer.answer)
      const { cpuSeconds: value, peakMB } = sample
      return { value, peakMB, timesDuckdb: value / peer.cpuSeconds }
    }
    return { metric: format, unit: 'processor seconds', better: 'lower', warmMs: 0, run }
  }
  return {
    subject: 'map-reduce-beside-duckdb',
    contestants: Object.keys(contestants).map((name) => ({
      name,
      floor: name === 'duckdb',
      open: () => ({}),
    })),
    measures: Object.keys(formats).map(measure),
  }
}

if (process.argv[1] === sampleProgram) {
  const [name, format, path] = process.argv.slice(2)
  const result = await contestants[name](format, path)
  const { userCPUTime, systemCPUTime, maxRSS } = process.resourceUsage()
  const cpuSeconds = (userCPUTime + systemCPUTime) / 1e6
  console.log(JSON.stringify({ answer: result, cpuSeconds, peakMB: maxRSS / 1e3 }))
}
