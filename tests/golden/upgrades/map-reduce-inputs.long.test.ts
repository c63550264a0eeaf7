/** Release 0.2 begins a job and is killed halfway, and this build ends it under the same id. */

import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { temporaryFolder } from '../../features/batch/map-reduce/fixture.ts'
import { importOfEntries } from '../entry-point.mjs'
import { builtRelease, project, releases } from '../stores.mjs'

const program = `
  ${importOfEntries}
  const [root, format, stopAt] = process.argv.slice(1)
  const { holdfast } = await importEntry(root, '')
  const compute = await importEntry(root, 'compute')
  const node = holdfast({ namespace: 'releases', observe: [] })
  let calls = 0
  function map(row) {
    if (++calls === Number(stopAt)) process.kill(process.pid, 'SIGKILL')
    return [[row.sku, Number(row.quantity)]]
  }
  const reduce = (_sku, values) => [...values].reduce((sum, value) => sum + value)
  const job = compute.mapReduce(node, 'sums', { map, reduce, ttlMs: 5_000 })
  await node.start()
  const sums = {}
  const results = await job.run(compute[format]('input', { splitBytes: 1_001 }), { id: 'a' })
  for await (const [sku, sum] of results) sums[sku] = sum
  console.log(JSON.stringify({ sums, records: results.records, calls }))
  await node.stop()`

const rows = Array.from({ length: 600 }, (_, quantity) => ({
  sku: quantity % 2 ? 'té, "a"' : 'soap',
  quantity,
}))
const contents = {
  csv: `sku,quantity\r\n${rows.map(({ sku, quantity }) => `"${sku.replaceAll('"', '""')}",${quantity}\r\n`).join('')}`,
  jsonLines: rows.map((row) => JSON.stringify(row)).join('\n'),
}

it.each(['csv', 'jsonLines'] as const)(
  'MR-5: %s, begun by 0.2',
  { timeout: 600_000 },
  async (format) => {
    const cwd = temporaryFolder()
    writeFileSync(`${cwd}/input`, contents[format])
    const run = (root: string, stopAt: number) =>
      promisify(execFile)(
        process.execPath,
        ['--input-type=module', '-e', program, root, format, `${stopAt}`],
        { cwd },
      )
    await expect(run(builtRelease(releases['0.2']), 400)).rejects.toMatchObject({
      signal: 'SIGKILL',
    })
    const { calls, ...end } = JSON.parse((await run(project, 0)).stdout)
    expect(end).toEqual({ sums: { soap: 89_700, 'té, "a"': 90_000 }, records: 600 })
    expect(calls).toBeLessThan(600)
  },
)
