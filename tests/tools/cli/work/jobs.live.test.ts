/** `holdfast work` on jobs and workflows, beside an application on the same SQLite file. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished, test } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { job, workflow } from '../../../../src/api/jobs.ts'
import { holdfast } from '../../../../src/index.ts'

const main = fileURLToPath(new URL('../../../../dist/tools/cli/main.js', import.meta.url))
const patiently = { timeout: 60_000, interval: 20 }
const secret = 's'.repeat(32)

function application() {
  const cwd = mkdtempSync(join(tmpdir(), 'holdfast-work-'))
  const file = join(cwd, 'shop.db')
  const otherwise = sqlite(file)
  const node = holdfast({ namespace: 'shop', otherwise, secrets: [secret], observe: [] })
  onTestFinished(() => node.stop().then(() => rmSync(cwd, { recursive: true })))
  const env = { PATH: process.env.PATH, HOLDFAST_STORE: file, HOLDFAST_SECRETS: secret }
  function start(words, ...more) {
    const child = spawn(process.execPath, [main, 'work', ...words.split(' '), ...more], {
      cwd,
      env,
    })
    onTestFinished(() => void child.kill('SIGKILL'))
    const said = { stdout: '', stderr: '' }
    for (const stream of ['stdout', 'stderr'])
      child[stream].on('data', (text) => {
        said[stream] += text
      })
    return { child, ended: once(child, 'close').then(([status]) => ({ status, ...said })) }
  }
  return { node, run: (...words) => start(...words).ended }
}

test('lists the workers of a name with their jobs', async () => {
  const { node, run } = application()
  const convert = job(node, 'convert')
  convert.consume((_, { signal }) => once(signal, 'abort'), { concurrency: 8 })
  await node.start()
  await convert.beginAll(['a', 'b'].map((id) => ({ id, input: null })))
  await expect.poll(async () => (await convert.stats()).running, patiently).toBe(2)
  expect((await run('workers job convert')).stdout).toMatch(/ 2 of 8 {2}a {2}b\n$/)
  await convert.cancelAll()
})

test('escapes the characters of an id that control a terminal', async () => {
  const { node, run } = application()
  const id = 'a\u202eb\u009bc'
  await job(node, 'scan').begin(null, { id })
  expect((await run('list job scan')).stdout).toContain('a\\u202eb\\u009bc')
  const { stdout } = await run('list job scan --json')
  expect(stdout).toMatch(/^[ -~]+\n$/)
  expect(JSON.parse(stdout).id).toBe(id)
})

test('selects jobs by tags, and reschedules them', async () => {
  const { node, run } = application()
  const scan = job(node, 'scan')
  const tagsOf = { a: { customer: 'c,7', kind: 'x' }, b: { customer: 'c,7' }, c: { kind: 'x' } }
  for (const [id, tags] of Object.entries(tagsOf)) await scan.begin(null, { id, tags })
  const both = '--tags customer=c,7 --tags kind=x'
  expect((await run(`list job scan ${both}`)).stdout).toMatch(
    /^job {2}scan {2}a {2}waiting {2}\S+ {2}customer=c,7,kind=x\n$/,
  )
  const moved = await run(`reschedule job scan --status waiting ${both} --at 2h --priority 9`)
  expect(moved.stdout).toBe('reschedule: 1 applied, 0 skipped\n')
  expect(await scan.find('a')).toMatchObject({ status: 'delayed', priority: 9 })
  await run('cancel job scan --status waiting --tags kind=x')
  expect(await scan.stats()).toMatchObject({ delayed: 1, waiting: 1, cancelled: 1 })
  expect((await run('cancel job scan b --tags kind=x')).status).toBe(2)
})

test('selects jobs by group and by input', async () => {
  const { node, run } = application()
  const scan = job(node, 'scan')
  for (const id of ['t-1', 't-10']) await scan.begin({ to: `ann@${id}` }, { id, group: id })
  expect((await run('list job scan --group t-1')).stdout).toMatch(/^job {2}scan {2}t-1 .*\n$/)
  expect((await run('list job scan --text t-1')).stdout).toContain('t-10')
  const cancelled = await run('cancel job scan --status waiting --input ann@t-1')
  expect(cancelled.stdout).toBe('cancel: 1 applied, 0 skipped\n')
})

test('signals a run, and releases it from parking', async () => {
  const { node, run } = application()
  const order = workflow(node, 'order', {}, async (_, flow) => {
    await flow.step('charge', () => 1, { pivot: true })
    const approval = await flow.waitForSignal('approved')
    await flow.step('ship', () => Promise.reject(new Error('no carrier')), { attemptsMax: 1 })
    return approval
  })
  await node.start()
  for (const id of ['a', 'b']) await order.begin(null, { id })
  await run('signal workflow order a b --signal approved --payload {"by":"ann"}')
  await expect.poll(async () => (await order.stats()).parked, patiently).toBe(2)
  await run('skip workflow order a')
  await run('force workflow order b --reason refunded')
  expect(await order.wait('a')).toMatchObject({ result: { by: 'ann' } })
  expect(await order.wait('b')).toMatchObject({ status: 'failed' })
})

test('resumes and forces runs without their code, and skips in bulk one that has compensated', async () => {
  const { node, run } = application()
  const orders = workflow(node, 'order', {}, async (_, flow) => {
    await flow.step('charge', () => {}, flow.id === 'refunded' ? { compensate() {} } : {})
    await flow.step('ship', ({ attempt }) => attempt > 1 || Promise.reject(new Error('down')), {
      attemptsMax: 1,
    })
  })
  await node.start()
  for (const id of ['a', 'b', 'refunded']) await orders.run(null, { id })
  await orders.pause()
  expect((await run('resume workflow order refunded')).stderr).toContain('was compensated')
  expect((await run('resume workflow order --status failed')).stdout).toBe(
    'resume: 2 requested, 1 skipped\n',
  )
  expect(await orders.stats()).toMatchObject({ isPaused: true, running: 2 })
  expect((await run('force workflow order b --reason stuck')).status).toBe(0)
  expect((await run('resume workflow order')).status).toBe(0)
  expect([await orders.wait('a'), await orders.wait('b')]).toMatchObject([
    { status: 'completed' },
    { error: { code: 'forced' } },
  ])
})
