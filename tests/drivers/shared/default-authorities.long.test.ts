/** Node reads its default authorities at start-up, so each client runs in a process of its own. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createServer } from 'node:tls'
import { afterAll, expect, onTestFinished, test } from 'vitest'
import { certificateAuthority } from '../../../src/api/testing/engines.ts'

const authority = certificateAuthority()
const { ca, ...own } = authority.issue(['order'])
const folder = mkdtempSync(join(tmpdir(), 'holdfast-authorities-'))
const file = join(folder, 'ca.pem')
writeFileSync(file, ca)
afterAll(() => rmSync(folder, { recursive: true }))

const program = `
  import { holdfast } from 'holdfast'
  import { topic } from 'holdfast/messaging'
  import { sqlite } from 'holdfast/drivers/sqlite'
  import { lock } from 'holdfast/coordination'
  const { name, url, tls } = JSON.parse(process.env.CASE)
  const driver = (await import('holdfast/drivers/' + name))[name](url, { tls })
  const node = holdfast({ namespace: 'shop', otherwise: sqlite(':memory:'), [name === 'kafka' ? 'logs' : 'leases']: driver })
  setInterval(() => {}, 1_000)
  await (name === 'kafka' ? topic(node, 'a').send(1) : lock(node, 'a', { ttlMs: 10_000 }).run('b', () => {})).catch(() => {})`

/** @returns for the request on the first connection, if TLS let it through, whether its client was authenticated. */
async function requests(
  name: string,
  scheme: string,
  tls: unknown,
  env: object,
): Promise<boolean[]> {
  const seen: boolean[] = []
  const options = {
    ...authority.issue(['127.0.0.1']),
    requestCert: true,
    rejectUnauthorized: false,
  }
  const server = createServer(options, (socket) => {
    socket.on('error', () => {}) // the client reports it
    socket.on('close', () => child.kill('SIGKILL'))
    socket.once('data', () => {
      seen.push(socket.authorized)
      socket.destroy()
    })
  })
  server.on('tlsClientError', () => child.kill('SIGKILL'))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const url = `${scheme}://127.0.0.1:${(server.address() as AddressInfo).port}`
  const child = spawn(process.execPath, ['--input-type=module', '-e', program], {
    env: { ...process.env, ...env, CASE: JSON.stringify({ name, url, tls }) },
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  onTestFinished(() => void child.kill('SIGKILL'))
  const [, signal] = await once(child, 'exit')
  expect(signal, 'the client connected').toBe('SIGKILL')
  return [...new Set(seen)]
}

test.each([
  ['etcd', 'https'],
  ['zookeeper', 'zookeeper'],
  ['kafka', 'kafka+ssl'],
])('SC-2: %s trusts the default authorities unless it has a ca', async (name, scheme) => {
  const extra = { NODE_EXTRA_CA_CERTS: file }
  const openssl = { NODE_OPTIONS: '--use-openssl-ca', SSL_CERT_FILE: file }
  const foreign = certificateAuthority().issue(['other']).ca
  expect(await requests(name, scheme, name === 'kafka' ? undefined : true, extra)).toEqual([false])
  expect(await requests(name, scheme, own, openssl)).toEqual([true])
  expect(await requests(name, scheme, true, {})).toEqual([])
  expect(await requests(name, scheme, { ca: foreign }, extra)).toEqual([])
})
