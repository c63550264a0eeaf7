/** An input is parsed once, and code that does not fit it parks the run. */
import { workflow } from 'holdfast/jobs'
import { checkReplay } from 'holdfast/testing'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { resolveNextInput } from '../../../../../src/features/jobs/workflow/continuation/next-input.ts'
import { rulesOf } from '../../../../../src/features/jobs/workflow/rules.ts'
import { test } from '../virtual-time.ts'
import { beginAsRelease05 } from './helpers.ts'

const cents = z
  .number()
  .max(100)
  .transform((dollars) => dollars * 100)
const doubled = z.number().transform((n) => n * 2)
const date = z.string().transform((text) => new Date(text))
const epoch = new Date(0)
const same = (input) => input

const looping =
  (options, got, next = same, how = undefined) =>
  (node) =>
    workflow(node, 'w', options, async (input, flow) => {
      await flow.step('note', () => void got.push(input))
      await flow.waitForSignal('go')
      return flow.continueAsNew(next(input), how)
    })

async function go({ pass }, runs, times = 1) {
  for (let count = 0; count < times; count++) await runs.signal('r', 'go')
  await pass(1_000)
  return runs.find('r')
}

for (const [name, schema, first, next, third, how] of [
  ['a converted value', doubled, 3, same, 6],
  ['a changed value', doubled, 3, (n) => n + 1, 8, { parse: false }],
  [
    'output that is no valid input',
    z.object({ cents, date }),
    { cents: 9, date: '1970' },
    same,
    { cents: 900, date: epoch },
  ],
  [
    'output of another shape',
    z.object({ a: doubled }).transform(({ a }) => ({ b: a })),
    { a: 1 },
    same,
    { b: 2 },
  ],
  [
    'a member that was absent',
    z.object({ date: date.optional() }),
    {},
    () => ({ date: epoch }),
    { date: epoch },
  ],
  ['the rest of a list', z.array(doubled), [1, 5, 7], (list) => list.slice(1), [14]],
  ['a sum that began at zero', cents, 0, (n) => n + 500, 1_000],
  [
    'a missing default',
    z.object({ n: doubled, m: z.number().default(1) }),
    { n: 3 },
    ({ n }) => ({ n }),
    { n: 6, m: 1 },
  ],
  [
    'raw input of another type',
    z.object({ n: doubled, date }),
    { n: 1, date: '2000' },
    () => ({ n: 5, date: '1970' }),
    { n: 10, date: epoch },
  ],
  [
    'a sorted list',
    z.array(z.string()).transform((list) => list.toSorted()),
    ['x', 'y'],
    (list) => [...list, `a${list.length}`],
    ['a2', 'a3', 'x', 'y'],
  ],
  [
    'sorted records',
    z.array(z.object({ n: z.number() })).transform((list) => list.toSorted((a, b) => a.n - b.n)),
    [{ n: 9 }],
    (list) => [...list, { n: list.length }],
    [{ n: 1 }, { n: 2 }, { n: 9 }],
  ],
  ['a clamped number', z.number().transform((n) => Math.min(n, 60)), 40, (n) => n * 2, 60],

  [
    'a derived member',
    z.object({ n: z.number() }).transform(({ n }) => ({ n, sum: n * 5 })),
    { n: 1 },
    (input) => ({ ...input, n: input.n + 1 }),
    { n: 3, sum: 15 },
  ],
  [
    'members that a transform adds',
    z.object({}).transform(() => ({ plan: 'trial', n: 0, last: null })),
    {},
    ({ n }) => ({ plan: 'paid', n: n + 1, last: 'x' }),
    { plan: 'paid', n: 2, last: 'x' },
  ],
  ['raw text', z.string().trim(), 'a', () => ' b ', 'b'],
  ['input that is declared raw', cents, 9, (n) => n / 100, 900, { parse: true }],
  ['input that is declared parsed', doubled, 4, (n) => n / 2, 2, { parse: false }],
  ['its input to the version that it is on', doubled, 3, same, 6, { version: 'latest' }],
]) {
  test(`continueAsNew passes on ${name}`, async (fixture) => {
    const got = []
    const { app: runs } = await fixture.deploy(looping({ schema }, got, next, how))
    await runs.begin(first, { id: 'r' })
    await go(fixture, runs, 2)
    expect(got[2]).toEqual(third)
  })
}

test('an input that may be raw or parsed parks the run', async (fixture) => {
  const runs = looping({ schema: cents }, [], (n) => n / 100)(fixture.node)
  await runs.begin(9, { id: 'r' })
  expect((await go(fixture, runs)).parked.reason).toContain('{ parse: true }')
})

for (const price of [0.5, 29, 90]) {
  test(`a converted member that changes to ${price} parks the run`, async (fixture) => {
    const runs = looping({ schema: cents }, [], () => price)(fixture.node)
    await runs.begin(99, { id: 'r' })
    expect((await go(fixture, runs)).parked.reason).toContain('{ parse: true }')
  })
}

for (const [name, schema, first, next] of [
  ['a rounded conversion', z.number().transform((n) => Math.ceil(n / 60)), 300, (n) => n + 1],
  [
    'a price beside a parsed date',
    z.object({ cents, date }),
    { cents: 19, date: '1970' },
    (input) => ({ ...input, cents: 29 }),
  ],
]) {
  test(`a change to ${name} parks the run, whatever strict says`, async (fixture) => {
    const { app } = await fixture.deploy(looping({ schema }, [], next), { strict: false })
    await app.begin(first, { id: 'r' })
    expect((await go(fixture, app)).parked.reason).toContain('raw or parsed')
  })
}

test('a run can change other members, and pass on a converted one', async (fixture) => {
  const got = []
  const schema = z.object({ month: z.number(), cents })
  const runs = looping({ schema }, got, (input) => ({ ...input, month: input.month + 1 }))(
    fixture.node,
  )
  await runs.begin({ month: 1, cents: 1 }, { id: 'r' })
  await go(fixture, runs, 2)
  expect(got[2]).toEqual({ month: 3, cents: 100 })
})

test('a run of 0.5 changes a converted member in every pass', async (fixture) => {
  const got = []
  await beginAsRelease05(fixture.node)
  const runs = looping({ schema: doubled }, got, (n) => n + 1)(fixture.node)
  await runs.begin(3, { id: 'r' })
  await go(fixture, runs, 2)
  expect(got).toEqual([6, 7, 8])
})

const loose = z.object({ date })
const strict = loose.extend({ unit: z.string() })
let exported = []

for (const [name, schema, next] of [
  ['a rollback', loose, same],
  ['a corrected input', strict, (input) => ({ ...input, unit: 'm' })],
  ['a default', loose.extend({ unit: z.string().default('m') }), same],
]) {
  test(`a stricter schema parks a run until ${name}`, async (fixture) => {
    const got = []
    const old = await fixture.deploy(looping({ schema: loose }, got))
    const runs = looping({ schema: loose, concurrency: 0 }, got)(fixture.node)
    await runs.begin({ date: '1970' }, { id: 'r' })
    await fixture.pass(1_000)
    exported = await runs.export()
    old.kill()
    const broken = await fixture.deploy(looping({ schema: strict }, got))
    expect((await go(fixture, runs)).parked.reason).toContain('unit')
    broken.kill()
    await fixture.deploy(looping({ schema }, got, next))
    expect(await runs.retry('r')).toBe(true)
    await go(fixture, runs)
    expect(got[2]).toEqual({ date: epoch, unit: schema === loose ? undefined : 'm' })
  })
}

let continued = []
test('an export names the rules of a run that has continued', async (fixture) => {
  const runs = looping({ schema: loose }, [])(fixture.node)
  await runs.begin({ date: '1970' }, { id: 'r' })
  await go(fixture, runs)
  continued = await runs.export()
  expect(continued).toMatchObject([{ rules: 3 }])
})

it('checkReplay finds that schema before a run continues again', async () => {
  const { misfits } = await checkReplay(
    (node) => void looping({ schema: strict }, [])(node),
    continued,
  )
  expect(misfits).toMatchObject([{ got: expect.stringContaining('unit') }])
})

it('checkReplay finds that schema before a run of 0.5 first continues', async () => {
  const old = exported.map(({ rules: _, ...run }) => run)
  const check = (schema) => checkReplay((node) => void looping({ schema }, [])(node), old)
  expect((await check(loose)).misfits).toEqual([])
  expect((await check(strict)).misfits).toMatchObject([{ got: expect.stringContaining('unit') }])
})

test('a stricter schema parks a run that has not started, which can be cancelled', async (fixture) => {
  const runs = looping({ schema: loose, concurrency: 0 }, [])(fixture.node)
  await runs.begin({ date: '1970' }, { id: 'r' })
  await fixture.deploy(looping({ schema: strict }, []))
  expect((await go(fixture, runs)).status).toBe('parked')
  await runs.cancel('r')
  expect((await runs.wait('r')).status).toBe('cancelled')
})

test('a run moves to the latest version, and no longer needs the old one', async (fixture) => {
  const got = []
  const second = looping({ version: 2, schema: z.object({ n: doubled }) }, got)
  const both = await fixture.deploy((node) => [
    looping({}, got, (n) => ({ n }), { version: 'latest' })(node),
    second(node),
  ])
  const runs = looping({ concurrency: 0 }, got)(fixture.node)
  await runs.begin(3, { id: 'r' })
  await go(fixture, runs)
  both.kill()
  await fixture.deploy(second)
  expect((await go(fixture, runs, 2)).version).toBe(2)
  expect(got).toEqual([3, { n: 6 }, { n: 6 }, { n: 6 }])
  expect(await runs.export()).toMatchObject([{ version: 2 }])
})

for (const [name, next] of [
  ['looks raw', (input) => ({ cents: input.cents / 100 + 1 })],
  ['is missing', () => ({})],
]) {
  test(`a converted member that ${name} parks the run`, async (fixture) => {
    const runs = looping({ schema: z.object({ cents }) }, [], next)(fixture.node)
    await runs.begin({ cents: 9 }, { id: 'r' })
    expect((await go(fixture, runs)).status).toBe('parked')
  })
}

test('another version applies only the conversions that it adds', async (fixture) => {
  const got = []
  const schema = z.object({ n: doubled, m: z.number() })
  const runs = looping({ schema }, got, same, { version: 'latest' })(fixture.node)
  looping({ version: 2, schema: schema.extend({ m: doubled }) }, got)(fixture.node)
  await runs.begin({ n: 1, m: 5 }, { id: 'r' })
  await go(fixture, runs, 2)
  expect(got[2]).toEqual({ n: 2, m: 10 })
})

test('a run gets a new default of a nested object', async (fixture) => {
  const got = []
  const release = (plan, more?) => looping({ schema: z.object({ plan }), ...more }, got)
  const old = await fixture.deploy(release(loose))
  const runs = release(loose, { concurrency: 0 })(fixture.node)
  await runs.begin({ plan: { date: '1970' } }, { id: 'r' })
  await fixture.pass(1_000)
  old.kill()
  await fixture.deploy(release(loose.extend({ unit: z.string().default('m') })))
  await go(fixture, runs)
  expect(got[1]).toEqual({ plan: { date: epoch, unit: 'm' } })
})

it('a run whose input 0.4 converted still takes raw input', async () => {
  const definition = { version: 1, schema: doubled }
  const pass = {
    rules: rulesOf({}),
    subject: 'input',
    definition,
    latest: definition,
    isFirst: true,
    stored: 3,
    recorded: { output: 6 },
    readJobInput: () => 3,
  }
  expect((await resolveNextInput(pass, 4)).recorded).toEqual({ output: 8 })
  expect(await resolveNextInput(pass, 6)).toMatchObject({ input: 6, recorded: { source: {} } })
})
