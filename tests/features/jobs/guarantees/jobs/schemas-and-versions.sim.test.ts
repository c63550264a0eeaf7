/** The input and result of a job are converted, checked and upgraded, or the job fails with the reason. */

import { job } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { z } from 'zod'
import { InvalidArgumentError, UnavailableError } from '../../../../../src/core/errors/errors.ts'
import { all, errorOf, fail, quickly, range } from '../helpers.ts'
import { between } from '../matchers.ts'
import { test } from '../virtual-time.ts'

const schemaOf = (validate) => ({ '~standard': { version: 1, vendor: 'test', validate } })
const raise = (value) => () => {
  throw value
}

function listen(mail) {
  const heard = []
  for (const name of ['started', 'completed', 'attemptFailed', 'failed', 'leaseLost'])
    mail.on(name, (event) => void heard.push([name, event]))
  return heard
}
const mapOf = (keys: string) => new Map([...keys].map((key) => [key, 1]))

describe('a schema', () => {
  const wrong = schemaOf(async () => ({ issues: [{ message: 'wrong' }] }))
  const broken = schemaOf(() => Promise.reject(new UnavailableError('down')))
  for (const [title, options, handler, attempt, outcome, message] of [
    ['that rejects the input', { schema: wrong }, fail, 1, 'invalid', 'input of job "mail"'],
    [
      'that rejects the result',
      { resultSchema: wrong },
      () => 1,
      1,
      'unknown',
      'result of job "mail"',
    ],
    ['that is unavailable for the input', { schema: broken }, () => 1, 2, 'unknown', 'down'],
    ['that is unavailable for the result', { resultSchema: broken }, () => 1, 2, 'unknown', 'down'],
    ['of the handler itself', {}, raise(new InvalidArgumentError('bad')), 2, 'unknown', 'bad'],
  ]) {
    test(`${title} fails the job in attempt ${attempt}`, async ({ node, deploy }) => {
      await deploy((own) =>
        job(own, 'mail', options).consume(handler, { attemptsMax: 2, ...quickly }),
      )
      await job(node, 'mail').run(1, { id: 'x' })
      expect(await job(node, 'mail').find('x')).toMatchObject({
        status: 'failed',
        attempt,
        error: { outcome, message: expect.stringContaining(message) },
      })
    })
  }

  test('may be asynchronous, and its output is used', async ({ node, deploy, pass }) => {
    const adding = (text) => schemaOf(async (value) => ({ value: value + text }))
    const { app: heard } = await deploy((own) => {
      const mail = job(own, 'mail', { schema: adding(' parsed'), resultSchema: adding(' checked') })
      mail.consume((input) => `${input} handled`)
      return listen(mail)
    })
    const result = 'a parsed handled checked'
    expect(await job(node, 'mail').run('a')).toEqual({ status: 'completed', result })
    await pass(10)
    expect(heard).toMatchObject([
      ['started', { input: 'a' }],
      ['completed', { input: 'a', result }],
    ])
  })
})

describe('an input', () => {
  for (const [thrown, code, message] of [
    [new Error('down'), 'schema-mismatch', 'input of job "mail" cannot be read: down'],
    [new InvalidArgumentError('too old'), 'invalid-argument', 'too old'],
  ]) {
    test(`whose upgrade throws fails the job with ${code}`, async ({ node, deploy, pass }) => {
      const { app: heard } = await deploy((own) => {
        const mail = job(own, 'mail', { version: 2, upgrade: { 1: raise(thrown) } })
        mail.consume(() => 'ran')
        return listen(mail)
      })
      const error = { code, message: expect.stringContaining(message), outcome: 'invalid' }
      expect(await job(node, 'mail').run(1)).toMatchObject({ status: 'failed', error })
      await pass(10)
      expect(heard).toMatchObject([
        ['attemptFailed', { input: undefined, attempt: 1, error }],
        ['failed', { input: undefined, outcome: 'invalid', error }],
      ])
    })
  }

  for (const [ageMs, minMs, maxMs] of [
    [0, 100, 5_000],
    [20_000, 2_000, 30_000],
    [600_000, 15_000, 200_000],
  ]) {
    test(`of an unknown version and ${ageMs} ms old waits ${minMs} to ${maxMs} ms`, async (fixture) => {
      const { node, deploy, pass, events } = fixture
      const mail = job(node, 'mail', { version: 2 })
      await mail.begin(1, { id: 'x' })
      await pass(ageMs)
      await deploy((own) => job(own, 'mail').consume(fail))
      await pass(100)
      const reason = 'this process does not know version 2'
      expect(events('jobUnreadable')).toMatchObject([{ name: 'mail', id: 'x', reason }])
      expect(events('jobUnreadable')[0].retryMs).toEqual(between(minMs, maxMs))
      expect(await mail.find('x')).toMatchObject({ status: 'delayed', attempt: 0, attempts: [] })
    })
  }

  test('whose upgrade is unavailable is left for later', async ({ node, deploy, pass, events }) => {
    const upgrade = { 1: raise(new UnavailableError('no catalog')) }
    await deploy((own) => job(own, 'mail', { version: 2, upgrade }).consume(fail))
    await job(node, 'mail').begin(1, { id: 'x' })
    await pass(100)
    expect(events('jobUnreadable')).toMatchObject([
      { reason: expect.stringContaining('no catalog') },
    ])
    expect(await job(node, 'mail').find('x')).toMatchObject({ status: 'delayed', attempt: 0 })
  })
})

test('a job applies toJSON at any depth', async ({ node }) => {
  class Model {
    toJSON = () => ({ at: new Date(1) })
  }
  const mail = job(node, 'j')
  const kept = {
    url: new URL('a:1'),
    bytes: Buffer.from('a'),
    map: mapOf('a'),
    none: null,
    toJSON: 1,
  }
  const bare = Object.assign(Object.create(null), { model: new Model() })
  await mail.begin({ list: [new Model()], bare, ...kept }, { id: 'a' })
  const plain = { at: new Date(1) }
  expect((await mail.find('a')).input).toEqual({ list: [plain], bare: { model: plain }, ...kept })
  const nested = (depth) => range(depth).reduce((inner) => [inner], new Model())
  await mail.begin(nested(900))
  expect((await errorOf(mail.begin(nested(1_001)))).message).toContain(
    'input of job "j" is nested more than 1000 levels deep',
  )
})

test('every way to begin waits for an asynchronous schema', async ({ node }) => {
  const mail = job(node, 'j', { schema: z.number().refine(async (value) => value > 0) })
  const variants = [mail.begin, mail.run, (input) => mail.beginAll([{ input: 5 }, { input }])]
  for (const begin of variants) expect((await errorOf(begin(0))).code).toBe('schema-mismatch')
  expect(await all(mail.list())).toEqual([])
  mail.consume(() => {})
  for (const begin of variants) await begin(1)
  expect((await all(mail.list())).map(({ input }) => input).sort()).toEqual([1, 1, 1, 5])
})
