/** The lifetime of a handler's threads, and that a job ends in one as it does in the main thread. */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { job } from 'holdfast/jobs'
import { expect, onTestFinished, test, vi } from 'vitest'
import handler, { cases } from './outcomes.live-child.mjs'

const backoff = { baseMs: 1, capMs: 1 }
const until = (check) => vi.waitUntil(check, { timeout: 30_000, interval: 20 })

function setUp() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-threads-'))
  const events = []
  const observe = [{ event: (name, fields) => events.push({ ...fields, event: name }) }]
  const node = holdfast({ namespace: 'shop', otherwise: sqlite(join(folder, 'shop.db')), observe })
  const threads = new Set()
  const onWorker = (worker) => {
    threads.add(worker)
    worker.on('exit', () => threads.delete(worker))
  }
  process.on('worker', onWorker)
  onTestFinished(async () => {
    process.off('worker', onWorker)
    await node.stop({ drainMs: 0 })
    rmSync(folder, { recursive: true })
  })
  const path = (name) => join(folder, name)
  /** In `source`, `path(name)` is a file of the test, and `hang()` never ends. */
  function moduleOf(source, extension = 'mjs') {
    const head = `import * as fs from 'node:fs'
      import { setTimeout as sleep } from 'node:timers/promises'
      const path = (name) => new URL(name, import.meta.url)
      const hang = () => sleep(3_600_000)\n`
    writeFileSync(path(`handler.${extension}`), head + source)
    return pathToFileURL(path(`handler.${extension}`))
  }
  return { node, events, threads, path, moduleOf }
}

test('a job ends in a thread as it does in the main thread', async () => {
  const { node, events } = setUp()
  const module = new URL('./outcomes.live-child.mjs', import.meta.url)
  const [main, thread] = [job(node, 'main'), job(node, 'thread')]
  main.consume(handler, { attemptsMax: 2, backoff })
  thread.consume(module, { attemptsMax: 2, backoff })
  await node.start()
  const withoutStacks = ({ stack: _, cause, errors, ...error }) => ({
    ...error,
    message: error.message.replace(/job "\w+"/, 'job'),
    cause: cause && withoutStacks(cause),
    errors: errors?.map(withoutStacks),
  })
  async function outcome(jobs, name) {
    const input = { name, bytes: Buffer.from('hello'), url: new URL('https://example.com/a') }
    const { error, ...end } = await jobs.run(input, { id: name })
    const { attempt, logs } = await jobs.find(name)
    const retried = events.findLast(
      (one) => one.name === jobs.name && one.id === name && one.retryMs,
    )
    return {
      ...end,
      name,
      attempt,
      retryMs: retried?.retryMs,
      outcome: retried?.errorOutcome,
      error: error && withoutStacks(error),
      logs: logs.map(({ line }) => line),
    }
  }
  for (const name of Object.keys(cases)) {
    const [inMain, inThread] = await Promise.all([outcome(main, name), outcome(thread, name)])
    expect.soft(inThread).toEqual(inMain)
  }
})

test('values that structured clone refuses reach a handler in TypeScript, and come back', async () => {
  const { node, moduleOf } = setUp()
  const postpone = job(node, 'postpone')
  postpone.consume(
    moduleOf(
      `interface Input { day: Temporal.PlainDate; by: Temporal.Duration; query: URLSearchParams }
      export default ({ day, by, query }: Input) => ({ day: day.add(by), page: query.get('page'), query })`,
      'mts',
    ),
    { attemptsMax: 1 },
  )
  await node.start()
  const { result } = await postpone.run({
    day: Temporal.PlainDate.from('2030-01-31'),
    by: Temporal.Duration.from({ days: 2 }),
    query: new URLSearchParams('page=2'),
  })
  expect(result.day.equals('2030-02-02')).toBe(true)
  expect([result.page, result.query.get('page')]).toEqual(['2', '2'])
})

test('a handler gets its tags, and progress that cannot be stored is dropped with one warning', async () => {
  const { node, events, moduleOf } = setUp()
  const upload = job(node, 'upload')
  upload.consume(
    moduleOf(`const values = {
      large: 'x'.repeat(20_000),
      bytes: new Uint8Array(20_000),
      function: { onDone() {} },
      getter: { get loaded() { throw new Error('closed') } },
    }
    export default async (kind, { progress, log, tags }) => {
      await progress('started')
      for (const _ of [1, 2]) await new Promise((done) => setTimeout(() => progress(values[kind]).then(done)))
      await log(values[kind])
      return JSON.stringify(tags)
    }`),
    { attemptsMax: 1 },
  )
  await node.start()
  const kinds = ['large', 'bytes', 'function', 'getter']
  for (const id of kinds) {
    const tags = id === 'large' ? {} : { ['__proto__']: id }
    expect(await upload.run(id, { id, tags })).toEqual({
      status: 'completed',
      result: JSON.stringify(tags),
    })
    expect(await upload.find(id)).toMatchObject({ progress: 'started', logs: [{ attempt: 1 }] })
  }
  const warnings = events.filter(({ event }) => event === 'jobProgressDropped')
  expect(warnings.map(({ id }) => id)).toEqual(kinds)
})

test('a handler cleans up at a shutdown, and its signal has the reason', async () => {
  const { node, threads, path, moduleOf } = setUp()
  const upload = job(node, 'upload')
  upload.consume(
    moduleOf(`export default async (_, { signal, progress }) => {
      await progress('started')
      await sleep(3_600_000, undefined, { signal }).catch(() => sleep(50))
      fs.writeFileSync(path('cleaned'), signal.reason.name + ' ' + signal.reason.code)
    }`),
  )
  await node.start()
  const { id } = await upload.begin(1)
  await until(async () => (await upload.find(id)).progress === 'started')
  await node.stop({ drainMs: 0 })
  expect(readFileSync(path('cleaned'), 'utf8')).toBe('ClosedError closed')
  await until(() => threads.size === 0)
})

test('loads that hang leak no thread, and jobs complete again when a load ends', async () => {
  const { node, threads, path, moduleOf } = setUp()
  const report = job(node, 'report')
  const module = moduleOf(`if (fs.existsSync(path('down'))) await hang()
    export default (input) => input === 'exit' ? process.exit(1) : input`)
  report.consume(module, { timeoutMs: 200, attemptsMax: 4, backoff })
  await node.start()
  const before = threads.size
  writeFileSync(path('down'), '')
  expect(await report.run('exit')).toMatchObject({
    error: { message: expect.stringContaining('was not loaded') },
  })
  await until(() => threads.size <= before)
  rmSync(path('down'))
  await until(async () => (await report.run(1)).status === 'completed')
  await node.stop()
  await until(() => threads.size === 0)
})

test('a load that is slower than the timeout fails no job', async () => {
  const { node, moduleOf } = setUp()
  const classify = job(node, 'classify')
  const module = moduleOf(`await sleep(1_200)
    export default (input) => input === 'hang' ? hang() : input`)
  classify.consume(module, { timeoutMs: 1_000, attemptsMax: 1 })
  await node.start()
  expect(await classify.run('hang')).toMatchObject({ error: { code: 'deadline-exceeded' } })
  expect(await classify.run(1)).toEqual({ status: 'completed', result: 1 })
})

test('a stop ends a start whose module never loads', async () => {
  const { node, threads, path, moduleOf } = setUp()
  const module = moduleOf(`fs.writeFileSync(path('loading'), ''); await hang()`)
  job(node, 'report').consume(module)
  const started = node.start().catch(() => {})
  await until(() => existsSync(path('loading')))
  await node.stop({ drainMs: 0 })
  await started
  await until(() => threads.size === 0)
})

test('a stop does not wait for a native call, and reports it', async () => {
  const { node, events, threads, path, moduleOf } = setUp()
  const convert = job(node, 'convert')
  const script = `touch called; until [ -e over ]; do sleep 0.05; done`
  convert.consume(
    moduleOf(`import { execSync } from 'node:child_process'
      export default () => execSync('${script}', { cwd: path('.'), timeout: 60_000 })`),
  )
  await node.start()
  await convert.begin(1)
  await until(() => existsSync(path('called')))
  await node.stop({ drainMs: 0 })
  writeFileSync(path('over'), '')
  expect(events.map(({ event }) => event)).toContain('jobThreadStuck')
  await until(() => threads.size === 0)
})

test('a thread that fails between jobs is reported and replaced', async () => {
  const { node, events, path, moduleOf } = setUp()
  const mail = job(node, 'mail')
  const module = moduleOf(`export default () => void setInterval(() => {
      if (fs.existsSync(path('fail'))) throw new Error('socket closed')
    }, 10)`)
  mail.consume(module, { attemptsMax: 1 })
  await node.start()
  await mail.run(1)
  writeFileSync(path('fail'), '')
  const { error } = await until(() => events.find(({ event }) => event === 'jobThreadFailed'))
  expect(error).toContain('socket closed')
  rmSync(path('fail'))
  expect(await mail.run(2)).toMatchObject({ status: 'completed' })
})
