/** Log collection into real servers that are paused and killed while it writes. */
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { Client } from '@opensearch-project/opensearch'
import pg from 'pg'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { opensearch } from '../../../src/api/drivers/opensearch.ts'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { logs } from '../../../src/api/observability.ts'
import {
  type EngineServer,
  engineSuiteWith,
  opensearchServer,
  postgresServer,
} from '../../../src/api/testing/engines.ts'
import { chunkStore } from '../../../src/features/logs/chunk-store.ts'
import { holdfast, type PortDrivers } from '../../../src/index.ts'
import { textsOf } from '../../scenarios/log-collection/log-files.sim.ts'

vi.setConfig({ testTimeout: 600_000 })
const engineSuite = engineSuiteWith(describe, { controlled: true })
const title = 'LG-1, LG-4: lines outlast the death of the server and the deletion of their file'
const eventually = (work: () => unknown) => vi.waitFor(work, { timeout: 120_000 })

async function outlast(server: EngineServer, drivers: PortDrivers): Promise<void> {
  const folder = fs.mkdtempSync(`${tmpdir()}/holdfast-logs-`)
  onTestFinished(() => fs.rmSync(folder, { recursive: true, force: true }))
  const path = `${folder}/app.log`
  const otherwise = sqlite(`${folder}/rest.db`)
  await using node = holdfast({ namespace: 'test', otherwise, observe: [], ...drivers })
  const app = logs(node, 'app', { files: [path], retainMs: 86_400_000, everyMs: 20 })
  // A minute apart, so that each line is a chunk.
  const startMs = Date.now() - 80_000_000
  const texts = Array.from(
    { length: 1_200 },
    (_, at) => `${new Date(startMs + at * 60_000).toISOString()} 肥皂 n${at}`,
  )
  const write = (start: number, end: number) =>
    fs.appendFileSync(path, `${texts.slice(start, end).join('\n')}\n`)

  write(0, 400)
  await app.flush({ timeoutMs: 300_000 })
  await server.pause()
  write(400, 800)
  fs.rmSync(path)
  write(800, 1_200)
  await eventually(() => expect(app.stats().files).toBe(2))
  fs.rmSync(path)
  await server.kill()
  await server.restart()
  await app.flush({ timeoutMs: 300_000 })
  await eventually(async () => expect(await textsOf(app.find('肥皂'))).toEqual(texts))
  expect([await app.count(''), await app.count('n777')]).toEqual([1_200, 1])

  await chunkStore(node, 'app', '').expire(startMs + 19 * 60_000, node.signal)
  expect(await textsOf(app.find(''))).toEqual(texts.slice(20))
}

engineSuite('postgres', 'logs in Postgres', () => {
  it(title, async () => {
    await using server = await postgresServer()
    const pool = new pg.Pool({ connectionString: server.url }).on('error', () => {}) // its server is killed
    onTestFinished(() => pool.end())
    const driver = postgres(pool)
    await outlast(server, { search: driver, records: driver })
  })
})

engineSuite('opensearch', 'logs in OpenSearch', () => {
  it(title, async () => {
    await using server = await opensearchServer()
    const client = new Client({ node: server.url })
    onTestFinished(() => client.close())
    await outlast(server, { search: opensearch(client) })
  })
})
