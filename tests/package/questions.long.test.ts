/**
 * Every command of the page of classic questions runs from the installed package, with no server and no other package.
 * `tests/examples/shop/demo.live.test.ts` does that for `holdfast demo`.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { questionsOf } from '../docs/questions.ts'
import { expectedLines, linesOf } from '../examples/expected-output.ts'
import { type InstalledPackage, installedPackage, userEnvironment } from './installed-package.ts'

const commands = questionsOf('docs/questions.md').flatMap(({ commands }) => commands)
const operandsOf = (command: string): string[] =>
  commands.flatMap((line) => (line.split(' ')[2] === command ? line.split(' ').slice(3) : []))

let installed: InstalledPackage
beforeAll(() => {
  installed = installedPackage()
}, 240_000)
afterAll(() => installed?.remove())

/** Starts the file that `npx holdfast` does. */
function start(args: readonly string[], env: NodeJS.ProcessEnv = {}) {
  const child = spawn(process.execPath, ['node_modules/.bin/holdfast', ...args], {
    cwd: installed.folder,
    env: { ...userEnvironment, ...env },
    timeout: 100_000,
  })
  const output = { stdout: '', stderr: '' }
  for (const stream of ['stdout', 'stderr'] as const) {
    child[stream].setEncoding('utf8').on('data', (text) => {
      output[stream] += text
    })
  }
  const ended = once(child, 'close').then(([status]) => ({ status, ...output }))
  return { child, output, ended }
}

describe('holdfast example', { timeout: 120_000 }, () => {
  it.each(operandsOf('example'))('%s', async (name) => {
    const { status, stdout, stderr } = await start(['example', name]).ended
    const [, source, , ...lines] = linesOf(stdout)
    expect(lines, stderr).toEqual(expectedLines(name))
    expect(source).toMatch(new RegExp(`node_modules/holdfast/examples/${name}(/main)?\\.mjs`))
    expect(lines.at(-1)).toMatch(/^Notice: /)
    expect(status, stderr).toBe(0)
  })

  it('lists the examples without a name', async () => {
    const { status, stdout } = await start(['example']).ended
    const names = linesOf(stdout).map((line) => line.split(' ')[0])
    expect(names).toEqual(expect.arrayContaining(operandsOf('example')))
    expect(names).not.toContain('engine')
    expect(stdout).toMatch(/Start with these:\njobs .*\nworkflow /)
    expect(status).toBe(0)
  })

  it('suggests names for one that does not exist', async () => {
    const { status, stderr } = await start(['example', '2pc']).ended
    expect(stderr).toContain('the nearest are two-phase-commit')
    expect(status).toBe(2)
  })

  it('passes arguments on, and names the package that is missing', async () => {
    const { status, stderr } = await start(['example', 'lock', '--', '--otherwise', 'redis']).ended
    expect(stderr).toContain('npm install ioredis')
    expect(status).toBe(1)
  })

  it('leaves no file in the project or in the temporary folder', async () => {
    const TMPDIR = join(installed.folder, 'tmp')
    mkdirSync(TMPDIR)
    const before = readdirSync(installed.folder)
    expect(await start(['example', 'backup/sqlite'], { TMPDIR }).ended).toMatchObject({ status: 0 })
    expect([readdirSync(installed.folder), readdirSync(TMPDIR)]).toEqual([before, []])
  })
})

it.each(operandsOf('lab'))('holdfast lab %s serves until Ctrl-C', async (page) => {
  const { child, output, ended } = start(['lab', page, '--listen', '127.0.0.1:0'])
  onTestFinished(() => void child.kill())
  await vi.waitFor(() => expect(output.stdout, output.stderr).toContain('\n'), { timeout: 30_000 })
  const url = new URL(output.stdout.replace('The Lab is at ', ''))
  expect(url.hash).toBe(`#${page}`)
  expect(await (await fetch(url)).text()).toMatch(/^<!doctype html>/i)
  child.kill('SIGINT')
  expect(await ended).toMatchObject({ status: 0 })
})

it('holdfast lab refuses a page that does not exist', async () => {
  const { status, stderr } = await start(['lab', 'zab']).ended
  expect(stderr).toContain('expected one of raft, paxos')
  expect(status).toBe(2)
})
