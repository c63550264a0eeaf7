/** `holdfast work` and `holdfast console` on the store of an application that has stopped. */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, onTestFinished, test } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { job } from '../../../../src/api/jobs.ts'
import {
  engineSuiteWith,
  mariadbServer,
  postgresServer,
  redisServer,
} from '../../../../src/api/testing/engines.ts'
import { holdfast } from '../../../../src/index.ts'
import { serverDriver } from '../../../../src/tools/cli/store/drivers.ts'

const main = fileURLToPath(new URL('../../../../dist/tools/cli/main.js', import.meta.url))

function scratch() {
  const cwd = mkdtempSync(join(tmpdir(), 'holdfast-work-'))
  onTestFinished(() => rmSync(cwd, { recursive: true }))
  const run = (words, env = {}) =>
    spawnSync(process.execPath, [main, ...words.split(' ')], { cwd, env, encoding: 'utf8' })
  return { cwd, run }
}

async function failJobs(store, namespace) {
  const otherwise = (await serverDriver(store)) ?? sqlite(store)
  const node = holdfast({ namespace, otherwise, observe: [] })
  const exporting = job(node, 'export')
  function fail() {
    throw new Error('disk \x1b[2Jfull')
  }
  exporting.consume(fail, { concurrency: 1, attemptsMax: 1 })
  await node.start()
  for (const id of ['a', 'b', 'c']) {
    await exporting.begin({ month: 11 }, { id })
    await exporting.wait(id)
  }
  await node.stop()
}

async function operate(store) {
  const { cwd, run } = scratch()
  const env = { HOLDFAST_STORE: store }
  expect(run('work names', env).status, 'an empty store').toBe(2)
  await failJobs(store, 'shop:eu')
  expect(run('work names', env).stdout).toBe('job  export  3 failed\n')
  const listed = run('work list job export --status failed --since 1h --json', env).stdout
  expect(
    listed
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line).id)
      .sort(),
  ).toEqual(['a', 'b', 'c'])
  expect(run('work show a', env).stdout).toMatch(/"month":11[\s\S]*disk \\u001b\[2Jfull\n +at fail/)
  expect(run('work list job exprot', env).stderr).toContain('expected one of: export')
  expect(run('work retry job export a z', env)).toMatchObject({
    status: 1,
    stdout: 'retry: 1 requested, 1 skipped\n',
  })
  expect(JSON.parse(run('work retry job export --status failed --json', env).stdout)).toMatchObject(
    { applied: 2, skipped: 0, reasons: [{ text: 'export has no live worker' }] },
  )

  await failJobs(store, 'office')
  for (const words of ['work names', 'work names --namespace shpo']) {
    expect(run(words, env).stderr).toContain('one of: office, shop:eu\n')
  }
  const words = ['console', store, '--namespace', 'office', '--port', '0', '--read-only']
  const child = spawn(process.execPath, [main, ...words], { cwd })
  onTestFinished(() => void child.kill('SIGKILL'))
  let warnings = ''
  child.stderr.on('data', (text) => {
    warnings += String(text).replace(/.*innodb_flush_log.*\n/, '') // a setting of the test server
  })
  const [url] = /http\S+/.exec(String((await once(child.stdout, 'data'))[0]))
  const shown = await (await fetch(`${url}api/console/work/show?kind=job&name=export&id=a`)).text()
  expect(shown).toContain('at fail')
  expect(shown).not.toContain('month')
  const stream = (await fetch(`${url}api/console/stream`)).body.getReader()
  await stream.read()
  child.kill('SIGTERM')
  expect([(await once(child, 'exit'))[0], warnings, readdirSync(cwd)]).toEqual([0, '', []])
}

test('on SQLite', () => operate(join(scratch().cwd, 'shop.db')))

for (const [engine, start] of Object.entries({
  postgres: postgresServer,
  redis: redisServer,
  mariadb: mariadbServer,
})) {
  engineSuiteWith(describe, { controlled: true })(engine, `on ${engine}`, () => {
    test('lists, shows, retries and serves', async () => {
      const server = await start()
      onTestFinished(() => server.stop())
      await operate(server.url)
    })
  })
}

test.each(['transactions list --namespace shop', 'logs --namespace shop', 'work names', 'console'])(
  'holdfast %s creates no database',
  (words) => {
    const { cwd, run } = scratch()
    expect(run(words)).toMatchObject({ status: 2, stderr: expect.stringContaining('no data in') })
    expect(readdirSync(cwd)).toEqual([])
  },
)
