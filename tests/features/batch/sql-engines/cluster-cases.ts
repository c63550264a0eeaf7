/** A cluster of two executors loses one in the middle of a job. */
import { existsSync, writeFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { duckdb, jsonLines, mapReduce, spark, sqlJob } from '../../../../src/api/compute.ts'
import { files } from '../../../../src/api/drivers/files.ts'
import { type SparkServer, sparkServer } from '../../../../src/api/testing/engines.ts'
import { asLines, listed } from '../../../scenarios/map-reduce/fixture.sim.ts'
import { startedNode } from '../map-reduce/fixture.ts'
import { rowsOf } from './engine-cases.ts'
import { duckdbInstance } from './install.mjs'
import { combine, reduce } from './sums.mjs'

const patiently = { timeout: 600_000, interval: 200 }
const parts = 6

/** Kills the older executor, which holds finished map output, while the gate keeps a task running. */
async function killDuring(server: SparkServer, gate: string): Promise<void> {
  await expect.poll(() => existsSync(`${gate}.reached`), patiently).toBe(true)
  const [victim = 0] = server.executorPids().sort((one, other) => one - other)
  await server.killExecutor(victim)
  writeFileSync(gate, '')
}

export function clusterCases(): void {
  it('SQL-9: with an executor killed, sqlJob and mapReduce give the sums of DuckDB', async () => {
    await using server = await sparkServer({ executors: 2 })
    const { node, folder } = await startedNode()
    for (let part = 0; part < parts; part++) {
      const sales = Array.from({ length: 30_000 }, (_, at) => ({
        sku: `sku-${(at * 7 + part) % 1_000}`,
        cents: (at * 31 + part) % 10_000,
        gate: part === parts - 1 && at === 15_000 ? `${folder}/map-gate` : '',
      }))
      writeFileSync(`${folder}/sales-${part}.jsonl`, asLines(sales))
    }
    const pattern = `${folder}/sales-*.jsonl`
    const sums = (from: string) =>
      `select sku, sum(cents) as cents from ${from} group by sku order by sku`
    const instance = await duckdbInstance()
    const expected = await rowsOf(duckdb(instance), sums('read_json(?)'), [pattern])
    instance.closeSync()
    expect(expected).toHaveLength(1_000)

    const engine = spark(server.url)
    const options = { engine, shuffle: files(folder) }
    const registered = () => server.log().match(/Registered executor/g)?.length
    const losses = () => server.log().match(/ERROR TaskSchedulerImpl: Lost executor/g)?.length
    await expect.poll(registered, patiently).toBe(2)

    const gate = `${folder}/sql-gate`
    const wait = `touch ${gate}.reached; until [ -e ${gate} ]; do sleep 0.1; done; cat`
    const gated = `(select transform(sku, cents) using '${wait}' as (sku string, cents bigint) from json.\`${pattern}\`)`
    const reports = sqlJob(node, 'reports', options)
    const [rows] = await Promise.all([reports.run(sums(gated)), killDuring(server, gate)])
    expect(await listed(rows)).toEqual(expected)
    expect(losses()).toBe(1)
    await expect.poll(registered, patiently).toBe(3)

    const map = new URL('./sums.mjs', import.meta.url)
    const revenue = mapReduce(node, 'revenue', { ...options, map, combine, reduce })
    const [results] = await Promise.all([
      revenue.run(jsonLines(pattern)),
      killDuring(server, `${folder}/map-gate`),
    ])
    expect(await listed(results)).toEqual(expected.map(({ sku, cents }) => [sku, Number(cents)]))
    expect(results.records).toBe(parts * 30_000)
    expect(losses()).toBe(2)
  }, 1_500_000)
}
