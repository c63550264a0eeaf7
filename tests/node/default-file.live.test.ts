/** The default file on a real disk, with the environment of a program that is not a test. */
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { beforeEach, expect, it, vi } from 'vitest'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { job } from '../../src/api/jobs.ts'
import { outbox, queue, topic } from '../../src/api/messaging.ts'
import { saga } from '../../src/api/transactions.ts'
import { commandNode, holdfast } from '../../src/node/holdfast.ts'

const shop = { namespace: 'shop', observe: [] }
const path = '.holdfast/shop.db'

beforeEach(() => {
  const before = process.cwd()
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-default-file-'))
  process.chdir(folder)
  vi.stubEnv('NODE_ENV', '')
  vi.stubEnv('KUBERNETES_SERVICE_HOST', '')
  return () => {
    vi.unstubAllEnvs()
    process.chdir(before)
    rmSync(folder, { recursive: true })
  }
})

async function openLeases(options, create = holdfast) {
  await using node = create({ ...shop, ...options })
  await node.port('leases')
}

async function leave(work) {
  const node = holdfast(shop)
  await work(node)
  await node.stop({ drainMs: 0 })
}

const forever = () => new Promise(() => {})
const beginJob = (node) => job(node, 'mail').begin(1)

it.each([
  ['jobs or workflow runs', beginJob],
  ['messages or dead letters', (node) => queue(node, 'mail').send(1)],
  ['entries of topics', (node) => topic(node, 'mail').send(1)],
  ['schedules, sagas', (node) => saga(node, 'order', {}).step('pay', { run: forever }).begin(1)],
  [
    'unsent outbox messages',
    async (node) => {
      await node.port('database')
      const connection = new DatabaseSync(path, { timeout: 30_000 })
      await using direct = holdfast({ ...shop, database: sqlite(connection) })
      const events = outbox(direct, 'events')
      await direct.start()
      connection.exec('BEGIN IMMEDIATE')
      events.send(connection, queue(direct, 'mail'), 1)
      connection.exec('COMMIT')
      connection.close()
    },
  ],
])('another engine is refused while the file holds %s', async (what, work) => {
  await leave(work)
  await expect(openLeases({ otherwise: sqlite('other.db') })).rejects.toMatchObject({
    code: 'configuration',
    message: expect.stringMatching(new RegExp(`still holds ${what}.*holdfast move`)),
  })
  renameSync(path, 'abandoned.db')
  await openLeases({ otherwise: sqlite('other.db') })
})

it('is accepted for the file itself, for other ports, in a command and in a test', async () => {
  await leave(beginJob)
  await openLeases({ otherwise: sqlite(resolve(path)) })
  await openLeases({ leases: sqlite('leases.db') })
  await openLeases({ otherwise: sqlite('other.db') }, commandNode)
  vi.stubEnv('NODE_ENV', 'test')
  await openLeases({ otherwise: sqlite('other.db') })
})

it('a refused fallback names the move of a file that exists', async () => {
  const queues = { ...sqlite('shared.db'), name: 'redis' }
  await expect(openLeases({ queues })).rejects.toThrow(`otherwise: sqlite('shop.db')`)
  await leave((node) => node.port('records'))
  await expect(openLeases({ queues })).rejects.toThrow(`holdfast move --from ${path}`)
})

it('a file that cannot be read is refused', async () => {
  await leave((node) => node.port('leases'))
  await openLeases({ otherwise: sqlite('other.db') })
  writeFileSync(path, 'x'.repeat(8_192))
  await expect(openLeases({ otherwise: sqlite('other.db') })).rejects.toThrow('cannot check')
})

it('is refused on a hosting platform, except in development', async () => {
  vi.stubEnv('KUBERNETES_SERVICE_HOST', '127.0.0.1')
  await expect(openLeases({})).rejects.toThrow('KUBERNETES_SERVICE_HOST is set')
  vi.stubEnv('NODE_ENV', 'development')
  await openLeases({})
})
