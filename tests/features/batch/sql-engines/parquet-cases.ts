/** DuckDB writes a whole column of a row group as one page. A process with a small heap must get DuckDB's own sums from it. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import type { SqlEngine } from '../../../../src/api/compute.ts'
import { temporaryFolder } from '../map-reduce/fixture.ts'
import { rowsOf } from './engine-cases.ts'

const built = new URL('../../../../dist/', import.meta.url)
const program = `
  import { holdfast } from '${built}index.js'
  import { mapReduce, parquet } from '${built}api/compute.js'
  const node = holdfast({ namespace: 'groups', observe: [] })
  const map = ({ id, sku, note, paid, sizes, buyer, extra }) => [[
    sku,
    Number(id) % 7 + (note?.length ?? 0) + paid.getTime() % 11 + sizes.length + buyer.name.length + extra.n,
  ]]
  const sum = (_sku, values) => [...values].reduce((total, value) => total + value)
  const job = mapReduce(node, 'sums', { map, combine: sum, reduce: sum, ttlMs: 120_000 })
  await node.start()
  for await (const [sku, total] of await job.run(parquet('sales.parquet'))) console.log(sku, total)
  await node.stop()`

export function parquetCases(engine: () => SqlEngine): void {
  it.each(['v1', 'v2'])(
    'MR-4: a row group of a million rows of Parquet %s needs a heap of 96 MB',
    async (version) => {
      const cwd = temporaryFolder()
      const file = `'${cwd}/sales.parquet'`
      await rowsOf(
        engine(),
        `copy (
        select i as id, 'sku-' || i % 5 as sku, if(i % 9 = 0, null, 'note ' || i * i) as note, epoch_ms(i * 13) as paid,
          range(i % 4) as sizes, { 'name': 'buyer ' || i } as buyer, { 'n': (i % 3)::int }::variant as extra
        from range(1000000) t(i)
      ) to ${file} (row_group_size 1048576, parquet_version ${version})`,
      )
      const expected = await rowsOf(
        engine(),
        `select sku, sum(id % 7 + coalesce(len(note), 0) + epoch_ms(paid) % 11 + len(sizes) + len(buyer.name) + id % 3) as total
      from ${file} group by sku order by sku`,
      )
      const words = ['--max-old-space-size=96', '--input-type=module', '-e', program]
      const { stdout } = await promisify(execFile)(process.execPath, words, { cwd })
      expect(stdout).toBe(expected.map(({ sku, total }) => `${sku} ${total}\n`).join(''))
    },
    600_000,
  )
}
