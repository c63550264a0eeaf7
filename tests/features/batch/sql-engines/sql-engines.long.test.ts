/** SQL jobs on the real DuckDB and Spark. One file, so that one Spark runs at a time. */
import { registerHooks } from 'node:module'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { duckdb, spark } from '../../../../src/api/compute.ts'
import {
  engineSuiteWith,
  type SparkServer,
  sparkServer,
} from '../../../../src/api/testing/engines.ts'
import { artifactCases } from './artifact-cases.ts'
import { clusterCases } from './cluster-cases.ts'
import { connectionCases, token } from './connection-cases.ts'
import { engineCases, range, rowsOf } from './engine-cases.ts'
import { guideCases } from './guide.ts'
import { duckdbInstance, install } from './install.mjs'
import { mapReduceCases } from './map-reduce-cases.ts'
import { parquetCases } from './parquet-cases.ts'

// The modules in `dist` would not find the Apache Arrow of this folder.
registerHooks({
  resolve: (specifier, context, next) =>
    next(
      specifier,
      specifier === 'apache-arrow' ? { ...context, parentURL: import.meta.url } : context,
    ),
})
beforeAll(install, 600_000)

describe('DuckDB', () => {
  let instance: Awaited<ReturnType<typeof duckdbInstance>>
  beforeAll(async () => {
    instance = await duckdbInstance(':memory:', { threads: '1' })
    await rowsOf(duckdb(instance), "set global TimeZone = 'Asia/Tokyo'")
  })
  afterAll(() => instance.closeSync())
  engineCases('duckdb', () => duckdb(instance))
  guideCases()
  parquetCases(() => duckdb(instance))

  it('works with a locked configuration, if its time zone is the one that is asked for', async () => {
    const locked = await duckdbInstance()
    await rowsOf(duckdb(locked), "set global TimeZone = 'Asia/Tokyo'")
    await rowsOf(duckdb(locked), 'set lock_configuration = true')
    const engine = duckdb(locked, { timeZone: 'Asia/Tokyo' })
    expect(await rowsOf(engine, 'select 1 as n', [], { progress() {} })).toEqual([{ n: 1 }])
    await expect(rowsOf(duckdb(locked), 'select 1')).rejects.toThrow('locked with the time zone')
    locked.closeSync()
  })

  it('SQL-1: a result without end streams, and leaving the loop stops it', async () => {
    let count = 0
    for await (const rows of duckdb(instance).query({ sql: `select id from ${range(1e13)}` })) {
      count += rows.length
      if (count > 100_000) break
    }
    expect(await rowsOf(duckdb(instance), 'select 1 as n')).toEqual([{ n: 1 }])
  })

  it('SQL-1: its own types become strings, or are refused with their column', async () => {
    const id = '00000000-0000-4000-8000-00000000002a'
    const sql = `select '${id}'::uuid as id, time '10:00:00.5' as "at", 1::hugeint as big, 2 as __proto__`
    expect(Object.entries((await rowsOf(duckdb(instance), sql))[0] ?? {})).toEqual([
      ['id', id],
      ['at', '10:00:00.5'],
      ['big', 1n],
      ['__proto__', 2],
    ])
    for (const value of ["'infinity'::date", "'infinity'::timestamp", 'union_value(a := 1)'])
      await expect(rowsOf(duckdb(instance), `select ${value} as odd`)).rejects.toThrow(/"odd"/)
  })

  it.each([
    ['several statements', 'create table first (n int); select 1'],
    ['a missing file', "from '/no/such/file-*.csv'"],
  ])('SQL-3: refuses %s as invalid', async (_, sql) => {
    await expect(rowsOf(duckdb(instance), sql)).rejects.toMatchObject({ outcome: 'invalid' })
  })
})

engineSuiteWith(describe)('spark', 'Spark', () => {
  let server: SparkServer
  beforeAll(async () => {
    server = await sparkServer({ token })
  }, 660_000)
  afterAll(() => server?.stop())
  engineCases('spark', () => spark(server.url))
  connectionCases(() => server.url)
  mapReduceCases(() => server.url)
})

engineSuiteWith(describe, { controlled: true })('spark', 'A cluster', clusterCases)
engineSuiteWith(describe, { controlled: true })('spark', 'Executors with only Node', artifactCases)
