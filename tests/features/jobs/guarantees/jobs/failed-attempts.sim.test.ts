/** What a failed attempt of a job reports and stores, and when the job is retried. */
import { runInNewContext } from 'node:vm'
import { refuse } from 'holdfast'
import { job } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { InvalidArgumentError, UnavailableError } from '../../../../../src/core/errors/errors.ts'
import { fail, onExchange, quickly, range } from '../helpers.ts'
import { test } from '../virtual-time.ts'

const raise = (value) => () => {
  throw value
}

function listen(mail) {
  const heard = []
  for (const name of ['started', 'completed', 'attemptFailed', 'failed', 'leaseLost'])
    mail.on(name, (event) => void heard.push([name, event]))
  return heard
}

describe('a failed attempt', () => {
  test('is reported to listeners, observers and find', async ({ node, pass, events, nowMs }) => {
    const mail = job(node, 'mail')
    const heard = listen(mail)
    const [failures, startsMs] = [[], []]
    node.on('jobFailed', (event) => void failures.push(event))
    const error = new Error('down')
    mail.consume(() => pass(40, startsMs.push(Math.round(nowMs()))).then(raise(error)), {
      attemptsMax: 2,
    })
    await mail.run('hello', { id: 'x', group: 'ann', tags: { plan: 'pro' } })
    await pass(10)
    const { createdAtMs, attempts } = await mail.find('x')
    const tags = { plan: 'pro' }
    const event = { id: 'x', input: 'hello', group: 'ann', tags, attemptsMax: 2, createdAtMs }
    expect(heard).toEqual([
      ['started', { ...event, attempt: 1 }],
      ['attemptFailed', { ...event, attempt: 1, error, retryMs: 150 }],
      ['started', { ...event, attempt: 2 }],
      ['attemptFailed', { ...event, attempt: 2, error }],
      ['failed', { ...event, attempt: 2, error, outcome: 'unknown' }],
    ])
    const fields = { name: 'mail', id: 'x', attemptsMax: 2, error: expect.stringContaining('down') }
    expect(events('jobAttemptFailed')).toMatchObject([{ ...fields, attempt: 1, retryMs: 150 }])
    expect(events('jobGivenUp')).toMatchObject([{ ...fields, attempt: 2, ending: 'failed' }])
    expect(failures).toMatchObject([{ name: 'mail', id: 'x', reason: 'down' }])
    expect(attempts).toEqual(
      startsMs.map((startedAtMs, at) => ({
        attempt: at + 1,
        process: node.runtime.identity.process,
        startedAtMs,
        endedAtMs: startedAtMs + 40,
        error: expect.objectContaining({ message: 'down', outcome: 'unknown' }),
      })),
    )
    const points = await mail.history()
    expect(points.reduce((sum, point) => sum + point.failedAttempts, 0)).toBe(2)
  })

  test('gives listeners an Error, whatever was thrown', async ({ node }) => {
    const foreign = runInNewContext('new Error("foreign")')
    const thrown = ['text', null, { 'holdfast.runLater': 'soon' }, foreign]
    const mail = job(node, 'mail')
    const errors = []
    mail.on('failed', ({ error }) => errors.push(error))
    mail.consume((at) => raise(thrown[at])(), { attemptsMax: 1 })
    for (const at of range(4)) expect((await mail.run(at)).status).toBe('failed')
    await node.stop()
    expect(errors.slice(0, 3).map((error) => [error instanceof Error, error.cause])).toEqual(
      thrown.slice(0, 3).map((value) => [true, value]),
    )
    expect(errors[0].message).toBe('text')
    expect(errors[3] === foreign).toBe(true)
  })

  const later = (first) => (_, context) => (context.lastProgress ? refuse('no') : first(context))
  for (const [title, handler, outcome] of [
    ['in the first attempt', () => refuse('no'), 'not-applied'],
    ['after an error', later(({ progress }) => progress(1).then(fail)), 'unknown'],
    [
      'after runLater',
      later(({ progress, runLater }) => progress(1).then(() => runLater(5))),
      'unknown',
    ],
  ]) {
    test(`with a refusal ${title} is ${outcome}`, async ({ node, events, pass }) => {
      const mail = job(node, 'mail')
      const heard = listen(mail)
      mail.consume(handler, quickly)
      expect(await mail.run(1)).toMatchObject({ status: 'failed', error: { outcome } })
      await pass(10)
      expect(heard.at(-1)).toMatchObject(['failed', { outcome, group: undefined }])
      expect(events('jobGivenUp')).toMatchObject([{ ending: 'refused' }])
    })
  }

  for (const [backoff, delaysMs] of [
    [undefined, [150, 300, 600]],
    [{ baseMs: 100, capMs: 300, jitter: 'none' }, [100, 200, 300]],
    [{ baseMs: 100, capMs: 300, jitter: 'full' }, [50, 100, 150]],
    [{ baseMs: 0, capMs: 300, jitter: 'decorrelated' }, [0, 0, 0]],
    [({ attempt }) => (attempt - 1) * 100.3, [0, 100, 201]],
  ]) {
    test(`is retried after ${delaysMs.join(', ')} ms`, async ({ node, events }) => {
      const mail = job(node, 'mail')
      mail.consume(fail, { attemptsMax: 4, backoff })
      await mail.run(1)
      expect(events('jobAttemptFailed').map(({ retryMs }) => retryMs)).toEqual(delaysMs)
      expect(events('jobBackoffFailed')).toEqual([])
    })
  }

  test('gets the default delay if the backoff returns no valid one', async ({ node, events }) => {
    const mail = job(node, 'mail')
    mail.consume(fail, { attemptsMax: 3, backoff: ({ attempt }) => [-1, '5'][attempt - 1] })
    await mail.run(1, { id: 'x' })
    expect(events('jobAttemptFailed')).toMatchObject([{ retryMs: 150 }, { retryMs: 300 }])
    expect(events('jobBackoffFailed')).toMatchObject(
      ['-1', '"5"'].map((shown) => ({
        name: 'mail',
        id: 'x',
        error: expect.stringContaining(`it returned ${shown}; expected milliseconds, 0 or more`),
      })),
    )
  })

  test('after a timeout stores no more progress or log lines', async ({ node, pass }) => {
    const mail = job(node, 'mail')
    const handler = async (_, { signal, log, progress }) => {
      await new Promise((resolve) =>
        signal.addEventListener('abort', () => resolve([log('late'), progress('late')])),
      )
    }
    mail.consume(handler, { timeoutMs: 50, attemptsMax: 1 })
    await mail.run(1, { id: 'x' })
    await pass(10)
    const { logs, progress, error } = await mail.find('x')
    expect(logs).toEqual([])
    expect(progress).toBeUndefined()
    expect(error).toMatchObject({
      code: 'deadline-exceeded',
      outcome: 'unknown',
      message: 'the attempt did not end within 50 ms',
    })
  })
})

for (const [what, handler, attempt, outcome] of [
  ['result', () => 'poison', 1, 'unknown'],
  ['error', raise(new Error('poison')), 2, 'unknown'],
  ['error', () => refuse('poison'), 1, 'not-applied'],
]) {
  test(`a refused ${what} fails the job in attempt ${attempt} as ${outcome}`, async (fixture) => {
    const { node, events } = fixture
    await onExchange(node, async (requests, _options, send) => {
      if (JSON.stringify(requests).includes('poison')) throw new InvalidArgumentError('bad value')
      return send()
    })
    const mail = job(node, 'mail')
    mail.consume(handler, { attemptsMax: 2, ...quickly })
    const message = `the store has refused its ${what}: bad value`
    expect(await mail.run(1, { id: 'x' })).toMatchObject({ error: { message, outcome } })
    expect((await mail.find('x')).attempt).toBe(attempt)
    const refused = { kind: 'job', name: 'mail', id: 'x', errorCode: 'invalid-argument' }
    expect(events('jobWriteRefused')).toMatchObject(range(attempt).map(() => refused))
  })
}

test('a stored error keeps 20 numbers and booleans with short names', async ({ node }) => {
  const numbered = (count) => Object.fromEntries(range(count).map((at) => [`n${at}`, at]))
  const kept = { ['k'.repeat(100)]: 1, isFinal: false }
  const dropped = { ['k'.repeat(101)]: 1, text: 'secret', huge: Infinity }
  const cases = [
    [Object.assign(new Error(), kept, dropped), kept],
    [Object.assign(new Error(), numbered(21)), numbered(20)],
    [JSON.parse('{"__proto__":1,"a":2}'), { a: 2 }],
    [Object.assign(new UnavailableError('down'), { port: 1 })],
    [Object.defineProperty(new Error(), 'a', { get: fail, enumerable: true })],
    [new Error()],
    ['text'],
    [null],
  ]
  const mail = job(node, 'j')
  mail.consume((at) => Promise.reject(cases[at][0]), { attemptsMax: 1 })
  for (const [at, [, fields]] of cases.entries()) {
    const { error } = await mail.run(at)
    expect(error.outcome).toBe('unknown')
    expect(error.fields).toEqual(fields)
  }
})
