/**
 * The Bull, Graphile Worker, DBOS and Temporal programs of the migration guides print what their pages say. `tests/docs/migration.live.test.ts`
 * compares the Holdfast programs with the same text.
 */
import { execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { engineSuiteWith, postgresServer, redisServer } from '../../../src/api/testing/engines.ts'
import { guide } from './guide.ts'

const folder = fileURLToPath(new URL('.', import.meta.url))
const run = promisify(execFile)
const temporal = process.env.HOLDFAST_TEST_TEMPORAL_BIN ?? 'temporal'

beforeAll(async () => {
  const npm = (...words: string[]) => run('npm', words, { cwd: folder })
  await npm('ls').catch(() => npm('ci', '--ignore-scripts', '--no-audit', '--no-fund'))
}, 600_000)

/** The first line of each block names its file. */
async function expectOutputOf(page: string, variables: Record<string, string>): Promise<void> {
  const { before, printed } = guide(page)
  mkdirSync(join(folder, 'build'), { recursive: true })
  const cwd = mkdtempSync(join(folder, 'build', 'program-'))
  onTestFinished(() => rmSync(cwd, { recursive: true }))
  for (const code of before) writeFileSync(join(cwd, code.slice(3, code.indexOf('\n'))), code)
  const env = { ...process.env, ...variables }
  const options = { cwd, env, timeout: 200_000, killSignal: 'SIGKILL' } as const
  const { stdout, stderr } = await run(process.execPath, ['main.js'], options)
  expect(stdout, stderr).toBe(printed)
}

for (const [page, engine, start, variable] of [
  ['from-bull.md', 'redis', redisServer, 'REDIS_URL'],
  ['from-graphile-worker.md', 'postgres', postgresServer, 'DATABASE_URL'],
  ['from-dbos.md', 'postgres', postgresServer, 'DATABASE_URL'],
] as const) {
  engineSuiteWith(describe, { controlled: true })(engine, page, () => {
    test('the program before prints what the page says', async () => {
      await using server = await start()
      await expectOutputOf(page, { [variable]: server.url })
    }, 300_000)
  })
}

test('the Temporal program prints what the page says', { timeout: 300_000 }, async ({ skip }) => {
  skip(
    spawnSync(temporal, ['--version']).status !== 0,
    'no Temporal server: run "micromamba create -y -p DIR -c conda-forge temporalio-cli", and set HOLDFAST_TEST_TEMPORAL_BIN=DIR/bin/temporal',
  )
  const probe = createServer().listen(0, '127.0.0.1')
  await once(probe, 'listening')
  const { port } = probe.address() as AddressInfo
  await once(probe.close(), 'close')

  const words = ['server', 'start-dev', '--headless', '--ip', '127.0.0.1', '--port', String(port)]
  const server = spawn(temporal, words, { stdio: 'ignore' })
  onTestFinished(() => void server.kill('SIGKILL'))
  const address = `127.0.0.1:${port}`
  await vi.waitFor(() => run(temporal, ['workflow', 'list', '--address', address]), {
    timeout: 90_000,
    interval: 1_000,
  })
  await expectOutputOf('from-temporal.md', { TEMPORAL_ADDRESS: address })
})
