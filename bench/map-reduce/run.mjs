/**
 * MapReduce over a file of orders, beside the same `map` in a plain loop (the floor of one process) and beside awk. Every
 * answer is checked. awk cuts lines at quotes and parses no JSON, so it works only for this layout. `JSON.parse` takes
 * about three quarters of the plain loop's time, so no process that parses its lines comes near awk.
 *
 *   node bench/map-reduce/run.mjs [--megabytes 128] [--rounds 3]
 *
 * With `--duckdb`, it compares the processor time of a group-by over CSV, JSON Lines and Parquet with DuckDB's, and prints
 * the ratio as `timesDuckdb`. That needs `npm ci` in bench/peers.
 *
 *   node bench/map-reduce/run.mjs --duckdb [--megabytes 200] [--measure csv,parquet]
 *
 * With `--small-heap`, it reads many small files and a large row group under a heap of 256 MB. DuckDB writes the latter.
 *
 *   node bench/map-reduce/run.mjs --small-heap [--files 100000] [--measure small-files,row-group]
 *
 * `cpuSeconds` is of all processes together, `peakMB` the resident memory of the largest. The run with kills is a test:
 *
 *   HOLDFAST_VOLUME=1 npm run test:live -- --all tests/features/batch/map-reduce/kills -t SQLite
 */
import { deepStrictEqual } from 'node:assert'
import { fork, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { bench, now, root } from '../peers/lib.mjs'
import { writeOrders } from './orders.mjs'
import { underSmallHeap } from './small-heap.mjs'
import { compareWithDuckdb } from './versus-duckdb.mjs'

const { values } = parseArgs({
  options: {
    megabytes: { type: 'string' },
    duckdb: { type: 'boolean' },
    'small-heap': { type: 'boolean' },
    files: { type: 'string' },
  },
  strict: false,
})
const megabytes = Number(values.megabytes ?? (values.duckdb ? 200 : 128))
if (values['small-heap']) {
  await bench(underSmallHeap(root, Number(values.files ?? 100_000)))
  process.exit()
}
if (values.duckdb) {
  await bench(compareWithDuckdb(root, megabytes))
  process.exit()
}
const file = join(root, 'orders.jsonl')
const expected = writeOrders(file, megabytes * 1e6).answer

async function sendRequest(child, request) {
  child.send([request, file])
  return (await once(child, 'message'))[0]
}

const processes = (count, request) => async () => {
  const cwd = mkdtempSync(join(root, 'workers-'))
  const children = Array.from({ length: count }, () =>
    fork(new URL('worker.mjs', import.meta.url), { cwd }),
  )
  await Promise.all(children.map((child) => once(child, 'message')))
  const usage = () => Promise.all(children.map((child) => sendRequest(child, 'usage')))
  return {
    async run() {
      const before = await usage()
      const result = await sendRequest(children[0], request)
      const after = await usage()
      const cpuSeconds = after.reduce(
        (sum, one, index) => sum + one.cpuSeconds - before[index].cpuSeconds,
        0,
      )
      return { answer: result, cpuSeconds, peakMB: Math.max(...after.map(({ peakMB }) => peakMB)) }
    },
    close() {
      for (const child of children) child.disconnect()
    },
  }
}

function awk() {
  const program =
    '{ for (i = 16; i < NF; i += 8) sold[$i] += substr($(i + 3), 2) } END { for (sku in sold) print sku, sold[sku] }'
  const script = `TIMEFORMAT='%U %S'; time awk -F'"' "$0" "$1"`
  const { stdout, stderr } = spawnSync('bash', ['-c', script, program, file], {
    encoding: 'utf8',
    env: { ...process.env, LC_ALL: 'C' },
  })
  const pairs = stdout
    .trim()
    .split('\n')
    .map((line) => line.split(' '))
  const [user, system] = stderr.split(' ').map(Number)
  return { answer: pairs.map(([sku, sum]) => [sku, Number(sum)]).sort(), cpuSeconds: user + system }
}

async function run(instance, _ms, { name }) {
  const startMs = now()
  const { answer: result, ...usage } = await instance.run()
  const seconds = (now() - startMs) / 1_000
  deepStrictEqual(result, expected)
  console.error(`${name}: ${seconds.toFixed(1)} s`)
  return { value: megabytes / seconds, ...usage }
}

await bench({
  subject: 'map-reduce',
  contestants: [
    { name: 'plain-loop', floor: true, open: processes(1, 'loop') },
    { name: 'awk', open: () => ({ run: awk }) },
    { name: 'holdfast-1-process', open: processes(1, 'combined') },
    { name: 'holdfast-4-processes', open: processes(4, 'combined') },
    { name: 'holdfast-4-no-combiner', open: processes(4, 'shuffled') },
  ],
  measures: [{ metric: 'sold-by-sku', unit: 'MB/s', better: 'higher', warmMs: 0, run }],
})
