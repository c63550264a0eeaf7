/**
 * Inputs that a process with a heap of 256 MB must read: many small files, and one Parquet row group of a million rows and 20
 * columns, all of which are decoded. Each sample is a whole process, and fails if the heap runs out or the answer is wrong.
 */
import { deepStrictEqual } from 'node:assert'
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect, sampleProgram } from './versus-duckdb.mjs'

function writeSmallFiles(folder, count) {
  for (let file = 0; file < count; file++) {
    const day = join(folder, 'logs', `day=${Math.floor(file / 1_000)}`)
    if (file % 1_000 === 0) mkdirSync(day, { recursive: true })
    writeFileSync(join(day, `${file}.jsonl`), '{"sku":"tea","cents":1}\n')
  }
  return { format: 'jsonLines', path: join(folder, 'logs'), cents: count }
}

async function writeRowGroup(folder) {
  const path = join(folder, 'one-group.parquet')
  const others = Array.from({ length: 18 }, (_, at) => `hash(i, ${at}) % 1000 as c${at}`)
  const connection = await connect()
  await connection.run(
    `copy (select 'tea' as sku, 1 as cents, ${others} from range(1000000) t(i)) to '${path}' (row_group_size 1048576)`,
  )
  connection.closeSync()
  return { format: 'wholeParquet', path, cents: 1_000_000 }
}

/** For `bench` of the harness. */
export function underSmallHeap(folder, files) {
  const measure = (metric, write) => {
    let input
    async function run() {
      input ??= await write()
      const cwd = mkdtempSync(join(folder, 'sample-'))
      const words = [
        '--max-old-space-size=256',
        sampleProgram,
        'holdfast',
        input.format,
        input.path,
      ]
      const { answer, cpuSeconds, peakMB } = JSON.parse(
        execFileSync(process.execPath, words, { cwd }),
      )
      deepStrictEqual(answer, [['tea', input.cents]])
      return { value: cpuSeconds, peakMB }
    }
    return { metric, unit: 'processor seconds', better: 'lower', warmMs: 0, run }
  }
  return {
    subject: 'map-reduce-small-heap',
    contestants: [{ name: 'holdfast', open: () => ({}) }],
    measures: [
      measure('small-files', () => writeSmallFiles(folder, files)),
      measure('row-group', () => writeRowGroup(folder)),
    ],
  }
}
