/** The signal, log, progress and `runLater` that a handler gets. */
import { type JobContext, job } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { aborted, fail, quickly, range } from '../helpers.ts'
import { gapsOf, test } from '../virtual-time.ts'

function listen(mail) {
  const heard = []
  for (const name of ['started', 'completed', 'attemptFailed', 'failed', 'leaseLost'])
    mail.on(name, (event) => void heard.push([name, event]))
  return heard
}

test('an attempt that ends in time keeps its signal unaborted', async ({ node, pass }) => {
  const mail = job(node, 'mail')
  let context: JobContext
  const handler = (_, given) => {
    context = given
    return null
  }
  mail.consume(handler, { timeoutMs: 50 })
  expect(await mail.run(1)).toEqual({ status: 'completed', result: null })
  await pass(100)
  const { signal, group, tags, attemptsMax, lastProgress } = context
  expect(signal.aborted).toBe(false)
  expect(group).toBeUndefined()
  expect(tags).toEqual({})
  expect(attemptsMax).toBe(10)
  expect(lastProgress).toBeUndefined()
})

describe('the context', () => {
  test('cuts long log lines, and keeps 999 lines over all attempts', async ({ node, nowMs }) => {
    const mail = job(node, 'mail')
    let atMs = 0
    const handler = (_, { attempt, log }) => {
      if (attempt === 2) return void range(1_000).map((at) => log(`${at}`))
      atMs = Math.round(nowMs())
      void log('long '.repeat(1_000))
      void log(new Error('logged'))
      fail()
    }
    mail.consume(handler, quickly)
    await mail.run(1, { id: 'x' })
    const { logs } = await mail.find('x')
    expect(logs.slice(0, 2)).toEqual([
      { attempt: 1, atMs, line: 'long '.repeat(400) },
      { attempt: 1, atMs, line: expect.stringContaining('logged') },
    ])
    // The first attempt's error has taken the place of one line.
    expect(logs.slice(-2)).toMatchObject([
      { attempt: 2, line: '995' },
      { attempt: 2, line: 'the log is full; later lines are dropped' },
    ])
  })

  test('warns once in each attempt of progress that it drops', async ({ node, events }) => {
    const mail = job(node, 'mail')
    const handler = async (_, { progress }) => {
      await Promise.all(['first', 'second', fail, 'x'.repeat(20_000)].map(progress))
      fail()
    }
    mail.consume(handler, { attemptsMax: 2, ...quickly })
    await mail.run(1, { id: 'x' })
    const dropped = { kind: 'job', name: 'mail', id: 'x', error: expect.any(String) }
    expect(events('jobProgressDropped')).toMatchObject([dropped, dropped])
    expect((await mail.find('x')).progress).toBe('second')
  })

  test('has a runLater that may be thrown, and checks its delay', async ({ node, nowMs }) => {
    const mail = job(node, 'mail')
    const timesMs = []
    let runLater: JobContext['runLater']
    mail.consume((_, context) => {
      runLater = context.runLater
      if (timesMs.push(nowMs()) < 3) throw runLater(300)
      return context.attempt
    })
    expect(await mail.run(1)).toEqual({ status: 'completed', result: 1 })
    expect(gapsOf(timesMs).map((ms) => Math.floor(ms / 50))).toEqual([6, 6])
    expect(() => runLater(-1)).toThrow('delayMs of runLater()')
  })

  test('has the first reason for which the attempt was stopped', async ({ node, pass }) => {
    const mail = job(node, 'mail')
    const heard = listen(mail)
    let context: JobContext
    const handler = (_, given) => {
      context = given
      return pass(2_000)
    }
    mail.consume(handler, { timeoutMs: 500 })
    await mail.begin(1, { id: 'x' })
    await pass(100)
    await mail.cancel('x')
    await pass(1_000)
    expect(context.signal.reason).toMatchObject({
      name: 'CancelledError',
      message: '"x" of job "mail" was cancelled',
      details: { id: 'x' },
    })
    expect(heard.map(([name]) => name)).toEqual(['started'])
  })
})

test('only a cancelled handler that goes on for 3 s is reported', async (fixture) => {
  const { node, pass, events } = fixture
  const work = job(node, 'a')
  const handler = (ms, { signal }) => aborted(signal).then(() => pass(ms))
  work.consume(handler, { concurrency: 2 })
  await work.beginAll([
    { id: 'quick', input: 2_900 },
    { id: 'slow', input: 3_100 },
  ])
  await pass(50)
  await work.cancelAll()
  await pass(3_500)
  expect(events('jobHandlerAbandoned')).toMatchObject([
    { kind: 'job', name: 'a', id: 'slow', afterMs: 3_000 },
  ])
  expect(events('jobInterrupted')).toEqual([])
  expect(events('jobAttemptFailed')).toEqual([])
})
