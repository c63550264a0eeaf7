/** `holdfast locks`, beside an application on the same SQLite file whose secret it does not have. */
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, expect, test } from 'vitest'
import { lock, semaphore } from '../../../../src/api/coordination.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { holdfast } from '../../../../src/index.ts'

const main = fileURLToPath(new URL('../../../../dist/tools/cli/main.js', import.meta.url))
const cwd = mkdtempSync(join(tmpdir(), 'holdfast-locks-'))
const env = { HOLDFAST_STORE: join(cwd, 'shop.db') }
const nodes = ['web-1', 'web-2'].map((process) =>
  holdfast({
    namespace: 'shop',
    process,
    otherwise: sqlite(env.HOLDFAST_STORE),
    secrets: ['s'.repeat(32)],
    singleton: false,
    observe: [],
  }),
)
const [first, second] = nodes.map((node) => lock(node, 'order', { ttlMs: 600_000 }))
afterAll(async () => {
  await Promise.all(nodes.map((node) => node.stop({ drainMs: 0 })))
  rmSync(cwd, { recursive: true })
})

const run = (...words) =>
  new Promise((resolve) => {
    execFile(process.execPath, [main, 'locks', ...words], { cwd, env }, (error, stdout, stderr) =>
      resolve({ status: error?.code ?? 0, stdout, stderr }),
    )
  })

test('lists a key as one line of text, whatever it contains', async () => {
  const key = '订单\n\u001b[2J\u009b\u202e'
  const held = await first.acquire(key)
  const store = await nodes[0].port('leases')
  await store.acquire({ name: 'outbox/a', ttlMs: 600_000, attemptId: 'a' })
  expect((await run('list')).stdout).toMatch(
    /^lock {2}order {2}订单\\u000a\\u001b\[2J\\u009b\\u202e {2}\S+\/web-1 {2}token \d+ .*expires in .* s\n$/,
  )
  const { stdout, stderr } = await run('list', '--all', '--json', '--limit', '1')
  expect(JSON.parse(stdout)).toMatchObject({ key, holders: [{ token: String(held.token) }] })
  expect(stdout).not.toContain('\u009b')
  expect(stderr).toContain('there are more')
  const evicted = await run('evict', 'order', key)
  expect(evicted.stdout).toContain('evicted from')
  expect(evicted.stdout + evicted.stderr).not.toMatch(/[^\P{Cc}\n]/u)
})

test('shows a long key, and evicts its holder only if the command is unambiguous', async () => {
  const key = 'long'.repeat(100)
  const held = await first.acquire(key)
  const next = second.acquire(key)
  await expect
    .poll(() => first.inspect(key), { timeout: 60_000 })
    .toMatchObject({ holders: [{ token: held.token, heldMs: expect.any(Number) }], waiters: [{}] })
  expect((await run('show', 'order', key)).stdout).toMatch(
    /\n {2}holder {2}\S+\/web-1 .*held for .*\n {2}waiter /,
  )
  expect((await run('evict', 'order', key, '--token', '1')).status).toBe(1)
  await semaphore(nodes[0], 'order', { permits: 2 }).acquire(key)
  expect((await run('evict', 'order', key)).status).toBe(2)
  expect((await run('evict', 'order', key, '--kind', 'lock')).stdout).toMatch(
    /evicted from \S+\/web-1\n$/,
  )
  expect((await next).token).toBeGreaterThan(held.token)
})
