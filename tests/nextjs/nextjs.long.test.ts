/**
 * The application of `docs/guides/adapters/nextjs.md`, in real Next.js with the packed package. Next.js is installed on demand.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, readFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import {
  emptyProject,
  npm,
  packedPackage,
  root,
  userEnvironment,
} from '../package/installed-package.ts'

const timeout = 900_000
const patiently = { timeout: 240_000, interval: 500 }
const source = join(root, 'tests/nextjs')
const app = emptyProject()
const next = 'node_modules/next/dist/bin/next'
const definitions = readFileSync(join(source, 'site/lib/holdfast.js'), 'utf8')

beforeAll(() => {
  cpSync(join(source, 'site'), app.folder, { recursive: true })
  for (const file of ['package.json', 'package-lock.json', 'loopback-only.cjs'])
    cpSync(join(source, file), join(app.folder, file))
  npm(
    app.folder,
    'install',
    '--ignore-scripts',
    '--no-audit',
    '--no-fund',
    '--prefer-offline',
    packedPackage(),
  )
}, timeout)
afterAll(() => app.remove(), timeout)

function start(args: string[], cwd = app.folder, variables = {}) {
  const NODE_OPTIONS = `--require ${join(app.folder, 'loopback-only.cjs')}`
  const env = { ...userEnvironment, NODE_OPTIONS, NEXT_TELEMETRY_DISABLED: '1', ...variables }
  const child = spawn(process.execPath, args, { cwd, env, detached: true })
  const started = { child, output: '', exited: once(child, 'close') }
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (text) => {
      started.output += text
    })
  return started
}

async function serve(args: string[], cwd?: string, variables = {}) {
  const probe = createServer().listen(0, '127.0.0.1')
  await once(probe, 'listening')
  const PORT = String((probe.address() as AddressInfo).port)
  await once(probe.close(), 'close')
  const server = start(args, cwd, {
    PORT,
    HOSTNAME: '127.0.0.1',
    DATABASE_FILE: `${PORT}.db`,
    ...variables,
  })
  onTestFinished(async ({ task }) => {
    if (task.result?.state === 'fail') process.stderr.write(server.output)
    const { exitCode, signalCode, pid } = server.child
    if ((exitCode ?? signalCode) === null) process.kill(-(pid as number), 'SIGKILL')
    await server.exited
  })
  await vi.waitFor(() => expect(server.output).toMatch(/Ready|Error/), patiently)
  const read = async (path: string, init?: RequestInit) =>
    (await fetch(`http://127.0.0.1:${PORT}${path}`, init)).text()
  const signUp = () => read('/api/signup', { method: 'POST', body: 'ann' })
  async function expectGreeting(greeting: string): Promise<void> {
    for (const end of await Promise.all(Array.from({ length: 12 }, signUp)))
      expect(end).toContain(`${greeting}, ann`)
    expect(await read('/')).toContain(`${greeting}, page; workers: 1.`)
    expect(await read('/holdfast')).toMatch(/<title>Holdfast/)
    expect(server.output).not.toMatch(/Error|another node/)
  }
  return Object.assign(server, { signUp, expectGreeting })
}

it('next dev runs the saved code in one worker', { timeout }, async () => {
  const server = await serve([next, 'dev', '-H', '127.0.0.1'])
  await server.expectGreeting('Hello')
  for (const greeting of ['Hi', 'Welcome', 'Ahoy']) {
    app.write({ 'lib/holdfast.js': definitions.replace('Hello', greeting) })
    await vi.waitFor(async () => expect(await server.signUp()).toContain(greeting), patiently)
    await server.expectGreeting(greeting)
  }
})

describe('a production build', { timeout }, () => {
  beforeAll(async () => {
    app.write({ 'lib/holdfast.js': definitions })
    const build = start([next, 'build'])
    expect(await build.exited, build.output).toEqual([0, null])
  }, timeout)

  /** Outside the application, so that it cannot find the original `node_modules`. */
  function copyStandalone(): string {
    const { folder, remove } = emptyProject()
    onTestFinished(remove)
    cpSync(join(app.folder, '.next/standalone'), folder, {
      recursive: true,
      verbatimSymlinks: true,
    })
    return folder
  }

  it('has one worker under next start', async () => {
    await (await serve([next, 'start', '-H', '127.0.0.1'])).expectGreeting('Hello')
  })

  it('runs standalone, and shuts down gracefully', async () => {
    const server = await serve(['server.js'], copyStandalone(), { NEXT_MANUAL_SIG_HANDLE: 'true' })
    await server.expectGreeting('Hello')
    server.child.kill()
    expect(await server.exited).toEqual([0, null])
  })
})
