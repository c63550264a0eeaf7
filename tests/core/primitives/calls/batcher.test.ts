import { expect, test } from 'vitest'
import { createBatcher } from '../../../../src/core/primitives/calls/batcher.ts'

interface Sent {
  readonly questions: readonly string[]
  answer(): void
  fail(): void
}

/** Turns of the event loop end when the test says so. */
function fixture(limits: { sizeMax: number; inFlightMax: number; keyed?: boolean }) {
  const sent: Sent[] = []
  let ends: (() => void)[] = []
  const ask = createBatcher<string, string>({
    ...limits,
    ...(limits.keyed ? { keyOf: (question: string) => question } : {}),
    defer: (flush) => ends.push(flush),
    send: (questions) =>
      new Promise((resolve, reject) => {
        const respond = () => resolve(questions.map((question) => question.toUpperCase()))
        sent.push({ questions, answer: respond, fail: () => reject(new Error('lost')) })
      }),
  })
  const endTurn = () => {
    const now = ends
    ends = []
    for (const end of now) end()
  }
  return { ask, sent, endTurn, batches: () => sent.map(({ questions }) => questions.join('')) }
}

test('questions of one turn travel together, and each gets its own answer', async () => {
  const { ask, sent, endTurn, batches } = fixture({ sizeMax: 10, inFlightMax: 1 })
  const results = Promise.all(['a', 'b', 'c'].map(ask))
  expect(batches()).toEqual([])
  endTurn()
  expect(batches()).toEqual(['abc'])
  sent[0]?.answer()
  expect(await results).toEqual(['A', 'B', 'C'])
})

test('while all batches are in flight the next one grows', async () => {
  const { ask, sent, endTurn, batches } = fixture({ sizeMax: 2, inFlightMax: 1, keyed: true })
  const first = ask('a')
  endTurn()
  const rest = Promise.all(['b', 'c', 'd'].map(ask))
  endTurn()
  expect(batches()).toEqual(['a'])
  sent[0]?.answer()
  await first
  await Promise.resolve() // the batch is over after its answers are given
  endTurn()
  expect(batches()).toEqual(['a', 'bc'])
  sent[1]?.answer()
  await Promise.resolve()
  await Promise.resolve()
  endTurn()
  expect(batches()).toEqual(['a', 'bc', 'd'])
  sent[2]?.answer()
  expect(await rest).toEqual(['B', 'C', 'D'])
})

test('questions with the same key never travel together, and keep their order', () => {
  const { ask, endTurn, batches } = fixture({ sizeMax: 10, inFlightMax: 9, keyed: true })
  for (const question of ['a', 'b', 'a', 'c', 'a']) void ask(question)
  endTurn()
  expect(batches()).toEqual(['abc', 'a', 'a'])
})

test('a batch that fails fails for all its questions, and not for the next', async () => {
  const { ask, sent, endTurn } = fixture({ sizeMax: 10, inFlightMax: 1 })
  const lost = Promise.allSettled(['a', 'b'].map(ask))
  endTurn()
  sent[0]?.fail()
  expect((await lost).map(({ status }) => status)).toEqual(['rejected', 'rejected'])
  const next = ask('c')
  endTurn()
  sent[1]?.answer()
  expect(await next).toBe('C')
})

test('a caller who asks one question after another does not wait for the end of the turn', async () => {
  const sent: string[] = []
  const request = createBatcher<string, string>({
    sizeMax: 10,
    inFlightMax: 9,
    defer: setImmediate,
    async send(questions) {
      sent.push(`batch ${questions.join('')}`)
      return questions
    },
    async sendAlone(question) {
      sent.push(`alone ${question}`)
      if (question === 'c') throw new Error('lost')
      return question
    },
  })
  await request('a')
  expect(await request('b')).toBe('b')
  await expect(request('c')).rejects.toThrow('lost')
  expect(await Promise.all([...'def'].map(request))).toEqual([...'def'])
  await Promise.all([...'gh'].map(request))
  expect(sent).toEqual(['batch a', 'alone b', 'alone c', 'alone d', 'batch ef', 'batch gh'])
})
