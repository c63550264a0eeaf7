/** `holdfast lab` as a real process. */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, it, onTestFinished } from 'vitest'

const built = (path: string) => fileURLToPath(new URL(`../../../../dist/${path}`, import.meta.url))
const command = [built('tools/cli/main.js'), 'lab']
const page = () => readFileSync(built('tools/lab/index.html'), 'utf8')
const run = (...options: string[]) =>
  spawnSync(process.execPath, [...command, ...options], { encoding: 'utf8' })

it('serves the page and nothing else, names an address in use, and ends on SIGTERM', async () => {
  const child = spawn(process.execPath, [...command, '--listen', '127.0.0.1:0'])
  onTestFinished(() => void child.kill('SIGKILL'))
  const url = new URL(/http\S+/.exec(String(await once(child.stdout, 'data')))?.[0] ?? '')
  expect(await (await fetch(`${url}?lang=zh`)).text()).toBe(page())
  expect((await fetch(`${url}package.json`)).status).toBe(404)
  expect(run('--listen', url.host).stderr).toContain(`cannot listen at ${url.host} (EADDRINUSE)`)
  child.kill('SIGTERM')
  expect(await once(child, 'exit')).toEqual([0, null])
})

it('writes the page to a file, or says why not', () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-lab-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  expect(run('--out', join(folder, 'lab.html')).status).toBe(0)
  expect(readFileSync(join(folder, 'lab.html'), 'utf8')).toBe(page())
  expect(run('--out', folder).stderr).toContain('expected a file that can be written')
})
