/**
 * `holdfast dns` as a process of its own, asked by Node's own resolver and by ours.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import dns from 'node:dns'
import { Resolver } from 'node:dns/promises'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { registration } from '../../../../src/api/services.ts'
import { holdfast } from '../../../../src/node/index.ts'

const command = fileURLToPath(new URL('../../../../dist/tools/cli/main.js', import.meta.url))
const folder = mkdtempSync(join(tmpdir(), 'holdfast-dns-'))
const file = join(folder, 'shop.db')
let child: ChildProcess | undefined

afterAll(() => {
  child?.kill('SIGKILL')
  rmSync(folder, { recursive: true, force: true })
})

/** Resolves with the address at which it answers. */
function started(): Promise<string> {
  const flags = ['--namespace', 'shop', '--file', file, '--listen', '127.0.0.1:0']
  const own = spawn(process.execPath, [command, 'dns', 'shop.internal', ...flags])
  child = own
  return new Promise((resolve, reject) => {
    let text = ''
    for (const stream of [own.stdout, own.stderr]) {
      stream.setEncoding('utf8').on('data', (piece: string) => {
        text += piece
        const [, address] = / is answered at (\S+)\n/.exec(text) ?? []
        if (address !== undefined) resolve(address)
      })
    }
    own.once('exit', (code) => reject(new Error(`it ended with ${code}: ${text}`)))
  })
}

it('DS-4: services are found by programs that know only DNS', async () => {
  const node = holdfast({
    namespace: 'shop',
    process: 'web-1',
    otherwise: sqlite(file),
    observe: [],
  })
  registration(node, 'web', { address: '10.0.0.5:8080' })
  await node.start()
  const server = await started()
  const resolver = new Resolver()
  resolver.setServers([server])
  expect(await resolver.resolve4('web.shop.internal', { ttl: true })).toEqual([
    { address: '10.0.0.5', ttl: 5 },
  ])
  const [service] = await resolver.resolveSrv('_web._tcp.shop.internal')
  expect(service).toMatchObject({ port: 8080, priority: 0 })
  expect(await resolver.resolve4(service?.name ?? '')).toEqual(['10.0.0.5'])
  await expect(resolver.resolve4('example.com')).rejects.toMatchObject({ code: 'EREFUSED' })

  // As on a machine whose resolver is configured to ask it.
  const others = dns.getServers()
  dns.setServers([server])
  expect(dns.getServers()).toEqual([server])
  const own = await node.runtime.network.resolve('web.shop.internal', 'A', { timeoutMs: 5_000 })
  dns.setServers(others)
  expect(own).toEqual({ records: ['10.0.0.5'], ttlMs: 5_000 })

  await node.stop()
  await expect(resolver.resolve4('web.shop.internal')).rejects.toMatchObject({ code: 'ENOTFOUND' })
  const gone = new Promise((resolve) => child?.once('exit', resolve))
  child?.kill('SIGTERM')
  expect(await gone).toBe(0)
})

it('two engines at once are refused in one line', async () => {
  const flags = ['--namespace', 'shop', '--file', 'a', '--engine', 'b']
  const stderr = await new Promise<string>((resolve) => {
    execFile(process.execPath, [command, 'dns', 'shop.internal', ...flags], (_error, _out, text) =>
      resolve(text),
    )
  })
  expect(stderr).toBe('holdfast: --file and --engine were given; expected one of them\n')
})
