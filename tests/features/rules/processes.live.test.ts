/** `holdfast rules` beside real processes, which share nothing but the store. */
import { execFile, fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished, test } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { registration } from '../../../src/api/services.ts'
import { holdfast } from '../../../src/index.ts'

const main = fileURLToPath(new URL('../../../dist/tools/cli/main.js', import.meta.url))
const patient = { timeout: 60_000 }

test('an operator opens a circuit, lowers a limit, and drains an instance without a failed call', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-rules-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const file = join(folder, 'shop.db')
  const env = { HOLDFAST_STORE: file, USER: 'li' }
  const rules = (...words) =>
    new Promise((resolve) => {
      execFile(process.execPath, [main, 'rules', ...words], { env }, (error, stdout, stderr) =>
        resolve(error ? `exit ${error.code}: ${stderr}` : stdout + stderr),
      )
    })

  async function startStock(name: string): Promise<string> {
    // Slow, so that calls are in flight when it is drained.
    const server = createServer((_, response) => setTimeout(() => response.end(name), 150))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const address = `127.0.0.1:${server.address().port}`
    const node = holdfast({
      namespace: 'shop',
      process: name,
      otherwise: sqlite(file),
      singleton: false,
    })
    registration(node, 'stock', { address, ttlMs: 600_000 })
    onTestFinished(() => node.stop().then(() => void server.close()))
    await node.start()
    return address
  }
  async function startWeb(name: string) {
    const program = new URL('processes.live-child.mjs', import.meta.url)
    const child = fork(program, [file, name], { execArgv: [] })
    onTestFinished(() => void child.kill('SIGKILL'))
    const next = async () => (await once(child, 'message'))[0].answer
    const ask = (question) => child.send(question) && next()
    return { firstPrice: await next(), ask }
  }

  const drained = await startStock('a')
  const last = await startStock('b')
  const { firstPrice, ask } = await startWeb('web-1')
  expect([firstPrice, await ask('login')]).toEqual(['ok', true])
  await expect.poll(() => ask('servers'), patient).toEqual(['a', 'b'])

  expect(await rules('set', 'policy/价格/v2', 'circuit=open', '--for', '15m')).toMatch(
    /set {2}policy\/价格\/v2 {2}circuit=open {2}by li \(command line\) {2}until 2/,
  )
  await expect.poll(() => ask('price'), patient).toBe('circuit-open')
  await rules('set', 'limiter/login', 'count=2', '--by', 'Ana')
  await expect.poll(() => ask('remaining'), patient).toBe(1)
  expect([await ask('login'), await ask('login')]).toEqual([true, false])
  expect(await rules('set', `instance/stock/${drained}`, 'weight=0')).toMatch(
    /weight=0.*\n.*the namespace "shop" of this store: web-1\..*\n$/,
  )
  await expect.poll(() => ask('servers'), patient).toEqual(['b'])

  const later = await startWeb('web-2')
  expect([later.firstPrice, await later.ask('servers')]).toEqual(['circuit-open', ['b']])
  const listed = await rules('list')
  expect(listed).toContain('override count=2  (code: 100)  by Ana  until unset')
  expect(listed).toContain('circuit open in web-1, web-2')
  expect(await rules('set', 'limiter/login', 'count=many')).toMatch(/^exit 2: .*count is "many"/)

  await rules('unset', `instance/stock/${drained}`)
  await expect.poll(() => ask('servers'), patient).toEqual(['a', 'b'])
  expect((await rules('history', '--json')).trim().split('\n')).toHaveLength(4)
  env.USER = ''
  await rules('set', `instance/stock/${drained}`, 'weight=0')
  const ignored = await rules('set', `instance/stock/${last}`, 'weight=0')
  expect(ignored).toContain('the drain is ignored and calls continue in web-1, web-2')
  expect(ignored).not.toContain('by unknown')
  expect([await ask('failures'), await later.ask('failures')]).toEqual([[], []])
}, 300_000)
