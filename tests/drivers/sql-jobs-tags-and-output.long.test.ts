/** Tags, output and unique keys of jobs on SQLite and Postgres, in large stores. */

import { join } from 'node:path'
import { Client } from 'pg'
import { describe, expect, onTestFinished, test } from 'vitest'
import { silentObserver } from '../../src/api/observability.ts'
import { nodeRuntime } from '../../src/api/runtime/nodejs.ts'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { loadSqlite } from '../../src/core/runtime/nodejs/sqlite/sqlite-library.ts'
import { importEntry } from '../golden/entry-point.mjs'
import { newStore, project } from '../golden/stores.mjs'

const plain = { input: '', meta: '{}', group: '', priority: 0, delayMs: 0, hasParent: false }
const take = { lease: 'L', ttlMs: 600_000, pins: false, after: '', limit: 1 }
const page = { status: 'waiting', fromMs: 0, toMs: 9e15, isNewestFirst: false, limit: 9 }
const end = (inMs: number) => ({ to: 'end', inMs, status: 'failed', result: '' })
const texts = (length: number): string[] => Array.from({ length }, (_, at) => `${at}`)

async function emptyStore(engine: 'sqlite' | 'postgres') {
  const [{ address, stop }, runtime] = [await newStore(engine), nodeRuntime()]
  onTestFinished(async () => {
    await runtime.close()
    await stop()
  })
  const url = address.url ?? join(address.folder, 'shop.db')
  async function open(build = project) {
    const driver = (await importEntry(build, `drivers/${engine}`))[engine]
    const context = { runtime, namespace: 'test', observer: silentObserver, ports: ['jobs'] }
    const { jobs, close } = await driver(url).open(context)
    onTestFinished(close)
    await jobs.declare('a', 'job')
    return jobs
  }
  async function rowCounts(tables = ['tag', 'output']): Promise<number[]> {
    const sql = `select ${tables.map((table) => `(select count(*) from holdfast_job_${table}) as ${table}s`)}`
    if (engine === 'sqlite') {
      const database = loadSqlite().open(url)
      onTestFinished(() => database.close())
      return Object.values(database.prepare(sql).run([]).rows[0]).map(Number)
    }
    const client = new Client(url)
    await client.connect()
    const { rows } = await client.query(sql).finally(() => client.end())
    return Object.values(rows[0]).map(Number)
  }
  return { open, rowCounts }
}

function cases(engine: 'sqlite' | 'postgres'): void {
  test('a page follows the sparsest tag, and ends early if few of its jobs match', async () => {
    const store = await (await emptyStore(engine)).open()
    const all = texts(6_000).map((at) => at.padStart(4, '0'))
    const tagsOf = (id: string) => ({
      kind: 'scan',
      ...(Number(id) % 5 === 0 && { customer: 'c7' }),
    })
    for (let from = 0; from < all.length; from += 500)
      await store.add(
        'a',
        all.slice(from, from + 500).map((id) => ({ ...plain, id, tags: tagsOf(id) })),
      )
    const filtered = { ...page, tags: { kind: 'scan', customer: 'c7' }, group: 'none' }
    const { jobs, next } = await store.list('a', filtered)
    expect([jobs, next.id]).toEqual([[], '4995'])
    expect(await store.list('a', { ...filtered, after: next })).toEqual({ jobs: [] })
  }, 120_000)

  test('long outputs are deleted with their jobs, on Postgres a limited number in a call', async () => {
    const { open, rowCounts } = await emptyStore(engine)
    const store = await open()
    for (const id of ['x', 'y']) {
      await store.add('a', [{ ...plain, id }])
      await store.exchange('a', { writes: [], take })
      for (const _ of texts(10))
        await store.exchange('a', { writes: [{ id, lease: 'L', output: texts(10_000) }] })
      expect(await store.output('a', id, 99_998, 9)).toEqual(['9998', '9999'])
    }
    const writes = ['x', 'y'].map((id) => ({ id, move: end(0) }))
    const { nextInMs } = await store.exchange('a', { writes, tends: true })
    expect([nextInMs, await rowCounts()]).toEqual(
      engine === 'postgres' ? [0, [0, 100_000]] : [undefined, [0, 0]],
    )
    await store.exchange('a', { writes: [], tends: true })
    expect(await rowCounts()).toEqual([0, 0])
  }, 120_000)
}

describe('jobs in SQLite', () => cases('sqlite'))
engineSuiteWith(describe, { controlled: true })('postgres', 'jobs in Postgres', () =>
  cases('postgres'),
)
