/** Both sides of every range and size that the guides on jobs and workflows state. */
import { job, schedules, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { centuryMs, dayMs, range } from './helpers.ts'
import { test } from './virtual-time.ts'

const text = (length: number): string => 'x'.repeat(length)
const integers = (min, max) => ({ good: [min, max], bad: [min - 1, max + 1, min + 0.5, `${min}`] })
const lengths = (max) => ({ good: [text(1), text(max)], bad: ['', text(max + 1), 7] })
/** A string is encoded with two quotes. */
const encoded = (max) => ({ good: [text(max - 2)], bad: [text(max - 1)] })
const valueMax = 1_048_576

/** `use` gets a node, a value and a name that no other call has. */
function bounded(title: string, { good, bad }, use: (node, value, name) => unknown): void {
  test(title, async ({ node }) => {
    let count = 0
    const responseTo = (value) =>
      (async () => use(node, value, `name-${++count}`))().then(
        () => 'accepted',
        ({ code, outcome, message }) => (outcome === 'invalid' ? code : message),
      )
    const results = []
    for (const value of [...good, ...bad]) results.push(await responseTo(value))
    expect(results).toEqual([...good.map(() => 'accepted'), ...bad.map(() => 'invalid-argument')])
  })
}

const kinds = {
  job,
  workflow: (node, name, options) => workflow(node, name, { concurrency: 0, ...options }, () => {}),
}

describe.each(Object.entries(kinds))('a %s:', (_, define) => {
  const option = (title, values, optionsOf = (value) => ({ [title]: value })) =>
    bounded(title, values, (node, value, name) => define(node, name, optionsOf(value)))
  bounded('name', lengths(100), (node, name) => define(node, name, {}))
  option('retainMs', integers(0, centuryMs))
  option('permits', integers(1, 1_000_000))
  option('groups.permits', integers(1, 1_000_000), (permits) => ({ groups: { permits } }))
  bounded('input', encoded(valueMax), (node, input, name) => define(node, name, {}).begin(input))
  const plainData = { good: [{}], bad: [() => {}, new WeakMap(), { deep: [() => {}] }] }
  bounded('plain data', plainData, (node, input, name) => define(node, name, {}).begin(input))
})

const debounced = (more) => ({ debounce: { key: 'k', delayMs: 10, ...more } })
const tagsOf = (count) => Object.fromEntries(range(count).map((name) => [name, 'v']))
const beginOptions = [
  ['id', lengths(200)],
  ['group', lengths(200)],
  ['priority', integers(0, 1_000)],
  ['delayMs', integers(0, centuryMs)],
  ['tags', { good: [{}, tagsOf(8)], bad: [tagsOf(9), null, 'a', ['a'], new Map([['a', 'b']])] }],
  [
    'name of a tag',
    { good: [text(50)], bad: ['', text(51), '\0', '\ud800'] },
    (name) => ({ tags: { [name]: 'v' } }),
  ],
  [
    'value of a tag',
    { good: [' ', text(200)], bad: ['', text(201), 7, undefined, '\0', '\ud800'] },
    (a) => ({ tags: { a } }),
  ],
  ['unique.key', lengths(8_192), (key) => ({ unique: { key } })],
  ['debounce.key', lengths(200), (key) => debounced({ key })],
  ['debounce.delayMs', integers(1, centuryMs), (delayMs) => debounced({ delayMs })],
  ['debounce.delayMaxMs', integers(10, centuryMs), (delayMaxMs) => debounced({ delayMaxMs })],
  [
    'debounce with delayMs',
    { good: [undefined], bad: [0, 1] },
    (delayMs) => ({ ...debounced(), delayMs }),
  ],
]

describe('begin and beginAll:', () => {
  for (const [title, values, optionsOf = (value) => ({ [title]: value })] of beginOptions) {
    bounded(`${title} of begin`, values, (node, value) => job(node, 'a').begin(0, optionsOf(value)))
    bounded(`${title} of beginAll`, values, (node, value) =>
      job(node, 'a').beginAll([{ input: 0, ...optionsOf(value) }]),
    )
  }

  test('beginAll takes up to 1,000,000', async ({ node }) => {
    const mail = job(node, 'mail')
    const items = range(10_001).map((input) => ({ input }))
    await expect(mail.beginAll(Array(1_000_001).fill({ input: 0 }))).rejects.toMatchObject({
      code: 'invalid-argument',
    })
    expect(await mail.beginAll([])).toEqual([])
    expect(await mail.beginAll(items)).toHaveLength(10_001)
    expect(await mail.stats()).toMatchObject({ waiting: 10_001 })
  })
})

describe('consume:', () => {
  const ranges = {
    concurrency: integers(1, 10_000),
    attemptsMax: integers(1, 1_000_000),
    timeoutMs: integers(1, centuryMs),
    ttlMs: integers(100, dayMs),
  }
  for (const [option, values] of Object.entries(ranges))
    bounded(option, values, (node, value, name) =>
      job(node, name).consume(() => {}, { [option]: value }),
    )

  async function handled(node, name, handler) {
    job(node, name).consume(handler, { attemptsMax: 1 })
    const { error } = await job(node, name).run(0)
    if (error !== undefined) throw { ...error, outcome: 'invalid' }
  }
  bounded('result', encoded(valueMax), (node, result, name) => handled(node, name, () => result))
  bounded('runLater', integers(0, centuryMs), (node, delayMs, name) =>
    handled(node, name, (_, { runLater }) => void runLater(delayMs)),
  )
})

describe('workflows:', () => {
  const ranges = {
    version: integers(1, 1_000_000),
    concurrency: integers(0, 10_000),
    ttlMs: integers(100, 3_600_000),
  }
  for (const [option, values] of Object.entries(ranges))
    bounded(option, values, (node, value, name) =>
      workflow(node, name, { [option]: value }, () => {}),
    )

  /** Gives the error of one flow call, whether it parks the run or fails it. */
  const inFlow = (title, values, call) =>
    bounded(title, values, async (node, value, name) => {
      const made = workflow(node, name, {}, (_, flow) => call(flow, value))
      const { id } = await made.begin(0)
      for await (const { status } of made.watch(id)) if (status === 'parked') break
      const { parked, error = parked?.error } = await made.find(id)
      if (error !== undefined) throw { ...error, outcome: 'invalid' }
    })
  const step = (flow, options) => flow.step('a', () => {}, options)
  const abandoned = (flow, call) => Promise.race([call, step(flow)])
  const duration = { good: [-1, centuryMs], bad: [centuryMs + 1, Number.NaN] }
  inFlow('the name of a step', lengths(150), (flow, name) => flow.step(name, () => {}))
  inFlow('attemptsMax', integers(1, 1_000), (flow, attemptsMax) => step(flow, { attemptsMax }))
  inFlow('timeoutMs', integers(1, centuryMs), (flow, timeoutMs) => step(flow, { timeoutMs }))
  inFlow('a sleep', duration, (flow, ms) => abandoned(flow, flow.sleep('nap', ms)))
  inFlow('the timeout of a wait', duration, (flow, timeoutMs) =>
    abandoned(flow, flow.waitForSignal('go', { timeoutMs })),
  )
  inFlow('result', encoded(valueMax), (_, result) => result)
  // A history entry has room for the names beside its value.
  const entry = { good: [text(valueMax - 2)], bad: [text(valueMax + 4_096)] }
  inFlow('the result of a step', entry, (flow, result) => flow.step('a', () => result))

  async function waiting(node, name) {
    const made = kinds.workflow(node, name, {})
    await made.begin(0, { id: 'r' })
    return made
  }
  bounded('the name of a signal', lengths(150), async (node, signal, name) =>
    (await waiting(node, name)).signal('r', signal),
  )
  bounded('a signal', entry, async (node, payload, name) =>
    (await waiting(node, name)).signal('r', 'go', payload),
  )
  const halves = { good: [text(valueMax / 2 - 2)], bad: [text(valueMax / 2 + 4_096)] }
  bounded('signalOrBegin, input and payload together', halves, (node, half, name) =>
    kinds.workflow(node, name, {}).signalOrBegin('r', 'go', half, half),
  )
})

describe('schedules:', () => {
  const set = (node, key, entry) =>
    schedules(node, 'digest', { to: job(node, 'digest') }).set(key, { everyMs: dayMs, ...entry })
  bounded('key', lengths(200), (node, key) => set(node, key, {}))
  bounded('everyMs', integers(100, centuryMs), (node, everyMs) => set(node, 'a', { everyMs }))
  bounded('input', encoded(131_072), (node, input) => set(node, 'a', { input }))
})

test('a job and a workflow cannot have one name', async ({ node, deploy }) => {
  for (const [first, second] of [
    ['job', 'workflow'],
    ['workflow', 'job'],
  ]) {
    await kinds[first](node, first, {}).begin(0)
    const { app } = await deploy((on) => on)
    await expect(kinds[second](app, first, {}).begin(0)).rejects.toThrow(`"${first}"`)
  }
})
