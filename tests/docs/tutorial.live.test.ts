/**
 * The tutorial: its files are taken from the page, compiled with its `tsconfig.json`, and run as two processes on Postgres.
 * The tests follow the page's steps and build on each other.
 */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import {
  type EngineServer,
  engineSuiteWith,
  postgresServer,
} from '../../src/api/testing/engines.ts'
import { read, root } from './samples.ts'

const page = read('docs/tutorial.md')
const until = (check) => vi.waitFor(check, { timeout: 40_000, interval: 50 })

/** The first line of a tested block names its file, or the file to whose top it is added. */
function filesOfPage() {
  const files = new Map()
  for (const [, code] of page.matchAll(/^<!-- tested by .*\n```.*\n([\s\S]*?)^```$/gm)) {
    const [, name] = /^\S+ (?:add to the top of )?(\S+)\n/.exec(code)
    files.set(name, code + (files.get(name) ?? ''))
  }
  return files
}

function project(files) {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-tutorial-'))
  mkdirSync(join(folder, 'src'))
  mkdirSync(join(folder, 'node_modules'))
  symlinkSync(root, join(folder, 'node_modules/holdfast'))
  for (const name of readdirSync(join(root, 'node_modules'))) {
    symlinkSync(join(root, 'node_modules', name), join(folder, 'node_modules', name))
  }
  writeFileSync(join(folder, 'package.json'), '{ "type": "module" }')
  for (const [name, code] of files) writeFileSync(join(folder, name), code)
  return folder
}

async function freePort() {
  const probe = createServer().listen(0, '127.0.0.1')
  await once(probe, 'listening')
  const { port } = probe.address()
  await once(probe.close(), 'close')
  return port
}

engineSuiteWith(describe, { controlled: true })('postgres', 'the tutorial', () => {
  const files = filesOfPage()
  const services = []
  const login = { authorization: `Basic ${btoa('admin:change-me')}` }
  let folder: string
  let server: EngineServer
  let first: Awaited<ReturnType<typeof startService>>
  let second: typeof first

  const run = (...words) => promisify(execFile)(process.execPath, words, { cwd: folder })
  const printed = (pattern) => services.flatMap(({ output }) => output.match(pattern) ?? [])
  const invoiced = async (service) =>
    (await (await service.get('/invoices')).json()).map((invoice) => invoice.order_id).sort()

  async function startService() {
    const port = await freePort()
    const env = { ...process.env, DATABASE_URL: server.url, PORT: String(port) }
    const child = spawn(process.execPath, ['--env-file=.env', 'dist/main.js'], { cwd: folder, env })
    const url = `http://127.0.0.1:${port}`
    const service = {
      child,
      output: '',
      closed: once(child, 'close'),
      get: (path, headers) => fetch(url + path, { headers }),
      post: (path, body) => fetch(url + path, { method: 'POST', body: JSON.stringify(body) }),
      order: (id, item = 'soap') => service.post('/orders', { id, item }),
    }
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (text) => {
        service.output += text
      })
    }
    services.push(service)
    await until(() => expect(service.output).toContain(`${child.pid} listens on port ${port}`))
    return service
  }

  beforeAll(async () => {
    folder = project(files)
    server = await postgresServer()
    const client = new pg.Client(server.url)
    await client.connect()
    await client.query(files.get('schema.sql')).finally(() => client.end())
  })

  afterAll(async () => {
    for (const { child } of services) child.kill('SIGKILL')
    await Promise.all(services.map(({ closed }) => closed))
    await server?.stop()
    rmSync(folder, { recursive: true })
  })

  test('the files compile', async () => {
    const { stdout, code } = await run('node_modules/typescript/bin/tsc').catch((error) => error)
    expect({ stdout, code }).toEqual({ stdout: '', code: undefined })
  })

  test('the first job is retried on SQLite', async () => {
    const { stdout, stderr } = await run('dist/first.js')
    expect(page).toContain(`\`\`\`text\n${stdout}\`\`\``)
    expect(stderr).toContain('the mail server is busy')
  })

  test('the unit test passes without a database', async () => {
    const { stdout } = await run('--test', '--test-reporter=tap', 'dist/billing.test.js')
    expect(stdout).toMatch(/^ok 1 - billing outlasts/m)
  })

  test('two processes start on a database without tables of Holdfast', async () => {
    ;[first, second] = await Promise.all([startService(), startService()])
    expect((await second.get('/readyz')).status).toBe(200)
  })

  test('a return sends its label', async () => {
    expect(page).toContain(`# ${await (await first.post('/returns/order-1')).text()}\n`)
    await until(() => expect(printed(/label for order-1/g)).toHaveLength(1))
  })

  test('a repeated order is billed once, and an invalid one is rejected', async () => {
    expect((await first.post('/orders', { id: 7 })).status).toBe(400)
    for (const service of [first, second]) {
      expect(await (await service.order('order-1')).text()).toBe('{"accepted":"order-1"}')
    }
    await until(() => expect(printed(/billed order-1/g)).toHaveLength(1))
    expect(page).toContain(`# ${await (await first.get('/invoices')).text()}\n`)
  })

  test('any process shows the result of a job, and the reason of a refusal', async () => {
    await first.order('order-3', 'unicorn')
    for (const id of ['order-1', 'order-3']) {
      await until(async () => {
        expect(page).toContain(`# ${await (await second.get(`/orders/${id}/billing`)).text()}\n`)
      })
    }
    expect((await second.get('/orders/unknown/billing')).status).toBe(404)
  })

  test('one process at a time imports a catalog', async () => {
    const responses = await Promise.all([first, second].map((one) => one.post('/imports/acme')))
    const bodies = await Promise.all(responses.map((response) => response.text()))
    expect(bodies.sort()).toEqual(['{"error":"an import is running"}', '{"imported":"acme"}'])
  })

  test('the console needs the password, and shows both processes', async () => {
    expect((await first.get('/holdfast')).status).toBe(401)
    expect((await first.get('/holdfast?api=stream')).status).toBe(401)
    expect(await (await first.get('/holdfast', login)).text()).toMatch(/<html/)

    const expected = services.map(({ child }) => `"pid":${child.pid}`)
    let views = ''
    const { body } = await first.get('/holdfast?api=stream', login)
    for await (const text of body.pipeThrough(new TextDecoderStream())) {
      views += text
      if (expected.every((part) => views.includes(part))) break
    }
    for (const part of expected) expect(views).toContain(part)
  })

  test('one process runs each due time of the report', async () => {
    await until(() => expect(printed(/report for \S+0\.000Z, invoices: \d/g)).not.toEqual([]))
    const times = printed(/report for \S+/g)
    expect(times).toEqual([...new Set(times)])
  })

  test('both processes bill, and one takes over the jobs of the other after a crash', async () => {
    const ids = ['order-4', 'order-5', 'order-6', 'order-7']
    for (const id of ids) await first.order(id)
    await until(() => {
      for (const { output } of services) expect(output).toMatch(/billing order-[4-7]/)
    })
    first.child.kill('SIGKILL')
    await until(async () => expect(await invoiced(second)).toEqual(['order-1', ...ids]))
  })

  test('the return continues after the crash, without a second label', async () => {
    expect(page).toContain(`# ${await (await second.post('/returns/order-1/received')).text()}\n`)
    expect(printed(/label for order-1/g)).toHaveLength(1)
  })

  test('SIGTERM lets the running job finish', async () => {
    await second.order('order-2', 'towel')
    await until(() => expect(second.output).toContain('billing order-2'))
    second.child.kill('SIGTERM')
    expect(await second.closed).toEqual([0, null])
    expect(second.output).toMatch(/^shutting down$.*^billed order-2$.*^stopped$/ms)
  })

  test('the jobs of the first step move from SQLite to Postgres', async () => {
    await run('dist/waiting.js')
    const [, line] = /npx holdfast (move .*)/.exec(page)
    const words = line.replace('"$DATABASE_URL"', server.url).split(' ')
    const summary = await run(join(root, 'dist/tools/cli/main.js'), ...words)
    expect(summary.stdout).toContain('1 name, 2 jobs and runs')

    const options = { cwd: folder, env: { ...process.env, DATABASE_URL: server.url } }
    const moved = await promisify(execFile)(process.execPath, ['dist/moved.js'], options)
    expect(page).toContain(`\`\`\`text\n${moved.stdout}\`\`\``)
    expect(moved.stderr).toBe('')
    await expect(run('dist/first.js')).rejects.toThrow('were moved to postgres://')
  })
})
