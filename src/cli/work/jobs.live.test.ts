/** `holdfast work` on jobs and workflows, beside an application on the same SQLite file. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished, test } from 'vitest'
import { sqlite } from '../../drivers/sqlite/index.ts'
import { holdfast } from '../../index.ts'
import { job, workflow } from '../../jobs/index.ts'

const main = fileURLToPath(new URL('../../../dist/cli/main.js', import.meta.url))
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
  return { node, start, run: (...words) => start(...words).ended }
}

function isAlive(pid) {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}

const handler = `
case $HOLDFAST_JOB_ID in
  echo) echo half >&2; echo '{"percent":50}' >&3; cat ;;
  context) echo "$HOLDFAST_JOB_NAME $HOLDFAST_JOB_GROUP $HOLDFAST_JOB_TAGS [$HOLDFAST_SECRETS$HOLDFAST_STORE]" ;;
  flaky) [ $HOLDFAST_JOB_ATTEMPT = $HOLDFAST_JOB_ATTEMPTS_MAX ] || { echo 40 >&3; echo 'disk full' >&2; exit 3; }
    echo $HOLDFAST_JOB_LAST_PROGRESS ;;
  refused) printf 'no such file' >&2; exit 65 ;;
  huge) head -c 2000000 /dev/zero | tr '\\0' x ;;
  polite*) trap 'exit 0' TERM; echo $$ >&3; sleep 600 & wait ;;
  stubborn*) trap '' TERM; echo $$ >&3; sleep 600 ;;
  *) cat ;;
esac`

async function pidOf(jobs, id) {
  await expect.poll(async () => (await jobs.find(id)).progress, patiently).toBeTypeOf('number')
  return (await jobs.find(id)).progress
}

test('consume runs a command for each attempt, also for a workflow, and stops it', async () => {
  const { node, start, run } = application()
  const convert = job(node, 'convert')
  const publish = workflow(node, 'publish', {}, (input, flow) => flow.run('file', convert, input))
  await node.start()
  const options = '--concurrency 8 --attempts-max 2 --grace-ms 200 --drain-ms 0'
  const worker = start(`consume convert ${options} -- sh -c`, handler)
  const found = (id, input, more) =>
    convert.run(input, { id, ...more }).then(() => convert.find(id))

  expect(await found('echo', { file: 'é $(id)' })).toMatchObject({
    ...{ result: { file: 'é $(id)' }, progress: { percent: 50 } },
    logs: [{ line: 'half' }],
  })
  expect((await found('context', null, { group: 'g', tags: { a: 'b' } })).result).toBe(
    'convert g {"a":"b"} []',
  )
  expect(await found('flaky', 'x'.repeat(500_000))).toMatchObject({
    ...{ status: 'completed', attempt: 2, result: 40 },
    attempts: [{ error: { message: 'sh exited with 3: disk full' } }],
  })
  expect(await found('refused')).toMatchObject({
    ...{ status: 'failed', attempt: 1 },
    error: { code: 'refused', message: 'no such file' },
  })
  expect(await found('huge')).toMatchObject({
    ...{ status: 'failed', attempt: 1 },
    error: { message: expect.stringContaining('expected at most 1048576') },
  })
  expect(await publish.run([1, 2])).toMatchObject({ result: [1, 2] })

  await convert.begin(null, { id: 'stubborn-cancelled' })
  const cancelled = await pidOf(convert, 'stubborn-cancelled')
  await convert.cancel('stubborn-cancelled')
  await expect.poll(() => isAlive(cancelled), patiently).toBe(false)

  const ids = ['polite', 'stubborn']
  for (const id of ids) await convert.begin(null, { id })
  const pids = await Promise.all(ids.map((id) => pidOf(convert, id)))
  expect((await run('workers job convert')).stdout).toMatch(/ 2 of 8 {2}polite {2}stubborn\n$/)
  worker.child.kill('SIGTERM')
  expect(await worker.ended).toMatchObject({ status: 0 })
  expect(pids.map(isAlive)).toEqual([false, false])
  for (const id of ids) expect((await convert.find(id)).status).toBe('waiting')
})

test('consume ends a command at its timeout, and refuses mistakes before it takes a job', async () => {
  const { node, start, run } = application()
  const convert = job(node, 'convert', { version: 2 })
  workflow(node, 'publish', {}, () => 1)
  await node.start()
  await convert.begin(null, { id: 'polite' })
  const mistakes = {
    'consume publish cat': 'is a workflow',
    'consume convert no-such-program': 'expected an executable file',
    'consume convert --job-options {"retainMS":0} cat': 'retainMs',
  }
  for (const [words, message] of Object.entries(mistakes))
    expect(await run(words)).toMatchObject({ status: 2, stderr: expect.stringContaining(message) })
  expect((await convert.find('polite')).attempt).toBe(0)

  const options = '--timeout-ms 100 --attempts-max 1 --job-options {"version":2}'
  const worker = start(`consume convert ${options} -- sh -c`, handler)
  expect((await convert.wait('polite')).error).toMatchObject({ code: 'deadline-exceeded' })
  worker.child.kill('SIGTERM')
  expect(await worker.ended).toMatchObject({ status: 0 })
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
