/** Everything that an operator sees of each way in which a job or run can go: `find`, events and metrics. */
import { createHmac } from 'node:crypto'
import { refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { aborted, dayMs, fail, quickly } from './helpers.ts'
import { gapsOf, hang, test, testOutput } from './virtual-time.ts'

const noop = (): void => {}
const refusal = () => refuse('no', { why: 1 })

/** Leaves out what depends on timing or on the checkout, and shows properties that are `undefined`. */
const show = (value: unknown): string =>
  JSON.stringify(value, (name, field) => {
    if (name === 'stack' || name === 'errorStack') return undefined
    if (field instanceof Error) return field.message
    if (name.endsWith('Ms') && Number.isFinite(field)) return field > 1e12 ? 'time' : 'duration'
    return field === undefined ? 'undefined' : field
  })
    .replace(/@[0-9a-z]{8}/g, '@STAMP')
    .replace(/\+[0-9a-f]{12}/g, '')
    .replace(/deploy-\d+/g, 'PROCESS')
    .replaceAll('"', '')

/** Runs each case in a process and namespace of its own. A case is its code, followed by what a caller then does. */
async function report({ deploy, pass }, cases, define): Promise<string[]> {
  const lines = []
  for (const [index, [title, [code, ...commands]]] of Object.entries(cases).entries()) {
    const seen = new Set<string>()
    const note =
      (kind) =>
      (name, fields = {}) => {
        if (/^(job|workflow)/.test(name)) seen.add(`  ${kind} ${name} ${show(fields)}`)
      }
    const observer = {
      event: note('event'),
      count: (name, labels, by = 1) => by > 0 && note('count')(name, labels),
      measure: (name, _, labels) => note('measure')(name, labels),
    }
    const { app, kill } = await deploy((node) => define(node, code, note('listener')), {
      namespace: `case${index}`,
      observe: [observer],
    })
    lines.push(title)
    for (const command of [(made) => made.begin(1, { id: 'a' }), ...commands]) {
      const result = await command(app)
      await pass(1_500)
      lines.push(
        `  answer ${show(result)}`,
        ...[...seen].sort(),
        `  find ${show(await app.find('a'))}`,
      )
      seen.clear()
    }
    kill()
  }
  return lines
}

const call =
  (method, ...rest) =>
  (made) =>
    made[method]('a', ...rest)

testOutput('reports of jobs', (fixture) => {
  const cases = {
    completes: [(_, { log, progress }) => void [log('line'), progress(5)], call('discard')],
    'drops progress': [(_, { progress }) => progress(noop)],
    fails: [fail, call('retry')],
    'is refused': [refusal],
    'is refused after a failure': [(_, { attempt }) => (attempt === 1 ? fail() : refusal())],
    'returns what cannot be stored': [() => noop],
    'times out': [hang, async () => {}],
    'runs later': [
      (_, { runLater }) => runLater(dayMs),
      call('reschedule', { priority: 2 }),
      call('cancel'),
    ],
    'is cancelled': [(_, { signal }) => aborted(signal), call('cancel')],
    'is paused': [noop, call('pause'), call('resume')],
  }
  return report(fixture, cases, (node, handler, note) => {
    const made = job(node, 'j')
    made.consume(handler, { ...quickly, attemptsMax: 2, timeoutMs: 2_000 })
    for (const name of ['started', 'completed', 'attemptFailed', 'failed'])
      made.on(name, (event) => note(`job.${name}`, event))
    node.on('jobFailed', (event) => note('jobFailed', event))
    return made
  })
})

testOutput('reports of workflows', (fixture) => {
  const twice = { ...quickly, attemptsMax: 2 }
  const failingPivot = (flow) => flow.step('p', fail, { pivot: true, attemptsMax: 1 })
  const cases = {
    completes: [(flow) => flow.step('s', ({ attempt }) => (attempt === 1 ? fail() : 7), twice)],
    compensates: [(flow) => flow.step('s', fail, { ...twice, compensate: noop })],
    'is refused': [(flow) => flow.step('s', refusal, { compensate: noop })],
    'fails to compensate': [
      (flow) => flow.step('s', noop, { compensate: refusal }).then(fail),
      call('retry'),
      call('skip'),
    ],
    'is rolled back': [failingPivot, call('rollBack', 'checked')],
    'is forced': [failingPivot, call('force', 'checked')],
    'has a bug': [() => Promise.reject(new TypeError('bug')), call('cancel')],
    'has open calls of each kind': [
      (flow, child) =>
        Promise.all([
          flow.step('runs', ({ signal }) => aborted(signal)),
          flow.step('backs off', fail, { backoff: { baseMs: 3_600_000 } }),
          flow.sleep('z', dayMs),
          flow.waitForSignal('s'),
          flow.waitForRequest('r', { timeoutMs: dayMs }),
          flow.waitForAny('any', { signals: ['t'] }),
          flow.run('c', child, 0),
        ]),
      call('cancel'),
    ],
    'gets signals': [
      (flow) => flow.waitForSignal('s'),
      call('signal', 'other', 2),
      call('signal', 's', 3),
    ],
    replies: [async (flow) => (await flow.waitForRequest('r')).reply(4), call('ask', 'r', 2)],
    'gives up a wait': [(flow) => flow.waitForSignal('s', { timeoutMs: 5 })],
    'drops progress': [(flow) => flow.progress(noop)],
    'drops tags': [(flow) => flow.tag(7)],
    'emits what cannot be stored': [(flow) => flow.emit('s', noop)],
    'has a step that emits what cannot be stored': [
      (flow) => flow.step('s', ({ emit }) => emit('', 1)),
    ],
    'fails in onCancel': [
      (flow) => {
        flow.onCancel('h', (cleanup) => cleanup.step('s', refusal))
        return flow.sleep('z', dayMs)
      },
      call('cancel'),
    ],
    'is cancelled before its start': [
      noop,
      (made) => made.begin(1, { id: 'b', delayMs: dayMs }).then(() => made.cancel('b')),
      (made) => made.begin(1, { id: 'c', delayMs: dayMs }).then(() => made.cancelAll()),
    ],
    'is forked': [(flow) => flow.step('s', noop), call('fork', { before: 's', id: 'b' })],
  }
  return report(fixture, cases, (node, run) => {
    const child = job(node, 'j')
    return workflow(node, 'w', {}, (_, flow) => run(flow, child))
  })
})

test('find shows the retry options that are stored with a job', async ({ node }) => {
  const made = job(node, 'j')
  const options = { id: 'a', attemptsMax: 3, timeoutMs: 5, ...quickly }
  await made.begin(0, options)
  expect(await made.find('a')).toMatchObject(options)
})

for (const [period, length, stepMs] of [
  ['hour', 60, 60_000],
  ['day', 96, 900_000],
  ['week', 168, 3_600_000],
] as const) {
  test(`the history of the last ${period} has ${length} points`, async ({ node }) => {
    const made = job(node, 'j')
    made.consume(noop)
    await made.run(0)
    const points = await made.history({ period })
    expect(gapsOf(points.map(({ atMs }) => atMs))).toEqual(Array(length - 1).fill(stepMs))
    expect(points.at(-1)).toMatchObject({ started: 1, completed: 1 })
  })
}

test('the ids of steps and children keep their format, because other systems store them', async ({
  node,
  pass,
}) => {
  const ids = []
  const note = ({ id }) => void ids.push(id)
  const child = job(node, 'j')
  child.consume((_, context) => note(context))
  const made = workflow(node, 'w', {}, async (isFirst, flow) => {
    await flow.step('s', note)
    if (isFirst) return flow.continueAsNew(false)
    for (const name of ['s', 'a b%/#@']) await flow.step(name, note)
    await flow.run('s', child, 0)
    flow.onCancel('h', (cleanup) => cleanup.step('s', note))
    await flow.sleep('z', dayMs)
  })
  await made.begin(true, { id: 'r' })
  await pass(500)
  await made.cancel('r')
  await made.wait('r')
  const stamp = (await made.find('r')).createdAtMs.toString(36)
  const salt = createHmac('sha256', Buffer.alloc(32)).update('test').digest('hex').slice(0, 12)
  expect(ids.map((id) => id.replace(stamp, 'T').replace(salt, 'SALT'))).toEqual([
    'w/r/s@T+SALT',
    'w/r/s@T.1+SALT',
    'w/r/s#2@T.1+SALT',
    'w/r/a b%25%2F%23%40@T.1+SALT',
    'w/r/s@T.1-1+SALT',
    'w/r/s@T.1-cleanup+SALT',
  ])
})

testOutput('journal of a run', async ({ node }) => {
  const child = job(node, 'j')
  child.consume(() => 1)
  const made = workflow(node, 'w', {}, async (_, flow) => {
    for (const name of [undefined, 'named']) flow.now(name)
    flow.patched('p')
    flow.onCancel('h', noop)
    await flow.step('plain', noop)
    await flow.step('s', ({ attempt }) => attempt > 1 || fail(), { compensate: noop })
    await flow.sleep('z', 200)
    await flow.waitForSignal('m')
    await flow.waitForAny('any', { signals: ['m'], timeoutMs: 1 })
    await flow.run('c', child, 0)
    flow.tag({ a: 'b' })
    fail()
  })
  await made.signalOrBegin('a', 'm', 2, 0, { id: 'once' })
  await made.wait('a')
  const [{ entries }] = await made.export()
  return entries.map((entry) => show(entry).replace(/\d{13}/, 'time'))
})

test('a replay does not set progress back', async ({ node, pass }) => {
  const runs = workflow(node, 'w', {}, async (_, flow) => {
    flow.onCancel('bye', (cleanup) => cleanup.progress('cancelled'))
    flow.progress('begun')
    await flow.step('copy', () => flow.progress('copied'), {
      compensate: (_, { attempt }) => attempt === 1 && Promise.reject(new Error('busy')),
      backoff: { baseMs: 1_000 },
    })
    await flow.sleep('nap', 1_000)
    await flow.waitForSignal('go')
    flow.progress('going')
    await flow.waitForSignal('never')
  })
  const seen = []
  for (const act of [
    () => runs.begin(null, { id: 'r' }),
    () => runs.signal('r', 'go'),
    () => runs.cancel('r'),
  ]) {
    await act()
    await pass(5_000)
    seen.push((await runs.find('r')).progress)
  }
  expect(seen).toEqual(['copied', 'going', 'cancelled'])
})
