/** The error for a wrong call names the call, the argument and the remedy. */
import { job, schedules, workflow } from 'holdfast/jobs'
import { all, range } from './helpers.ts'
import { hang, testOutput } from './virtual-time.ts'

const noop = (): void => {}
/** One case for each of these options, with a value that no option accepts. Unknown names are those of other libraries. */
const wrong = (names: string) => names.split(' ').map((name) => ({ [name]: -1.5 }))
const inside = (option: string, valid: object, names: string) =>
  wrong(names).map((one) => ({ [option]: { ...valid, ...one } }))

const shared = [
  ...wrong(
    'xyz retainMs retainFailedMs retainedMax retainedFailedMax permits rate groups version schema',
  ),
  ...wrong('limiter removeOnComplete removeOnFail globalConcurrency'),
  ...inside('groups', {}, 'xyz permits rate concurrency limit'),
]
const debounce = { key: 'k', delayMs: 5 }
const begin = [
  ...wrong(
    'xyz id priority group delayMs dueAtMs unique debounce tags attemptsMax backoff timeoutMs',
  ),
  ...wrong(
    'jobId workflowId workflowID idempotencyKey key delay runAt startAfter deduplication singletonKey jobKey',
  ),
  ...wrong('labels searchAttributes attempts retries retryLimit retryDelay expireInSeconds'),
  ...inside('unique', { key: 'k' }, 'xyz key until id'),
  ...inside('debounce', debounce, 'xyz key delayMs delayMaxMs id ttl period timeout'),
  ...inside('backoff', { baseMs: 1, capMs: 2 }, 'xyz baseMs capMs jitter delay maxDelay'),
  ...[{ delayMs: 1 }, { dueAtMs: 1 }, { unique: { key: 'k' } }].map((one) => ({
    debounce,
    ...one,
  })),
  ...[{ a: 1 }, { '': 'a' }, { a: '\0' }, { ...range(9).map(String) }].map((tags) => ({ tags })),
  { delayMs: 1, dueAtMs: 1 },
  { backoff: noop },
]

/** Each row is a title, a call, and its arguments. Every call also gets an argument of the wrong type. */
async function responsesTo(rows): Promise<string[]> {
  const lines = []
  for (const [title, call, values = []] of rows) {
    lines.push(title)
    for (const value of [true, ...values]) {
      const result = await (async () => call(value))().then(
        (text) => (typeof text === 'string' ? text : 'accepted'),
        ({ code, message }) => `${code}: ${message}`,
      )
      lines.push(`  ${JSON.stringify(value)} → ${result}`)
    }
  }
  return lines
}

const sharedMethods = (made) => [
  ['run', (options) => made.run(0, options), wrong('xyz')],
  ['beginAll', made.beginAll, [[7], wrong('xyz'), wrong('data'), wrong('payload')]],
  ['history', made.history, wrong('xyz period')],
  ['wait', made.wait, ['absent']],
  ['watch', (id) => all(made.watch(id)), ['absent']],
  ['cancelAll', made.cancelAll, [{ status: 'failed' }, { group: undefined }, { tags: {} }]],
  ['retryAll', made.retryAll, [{ status: 'waiting' }, { status: undefined }]],
  [
    'discardAll',
    made.discardAll,
    [{ status: 'waiting' }, { fromMs: undefined }, { toMs: undefined }],
  ],
  ...['find', 'cancel', 'retry', 'discard'].map((name) => [name, made[name]]),
]

testOutput('misuse of jobs', ({ node }) => {
  const made = job(node, 'j')
  const listing = 'xyz status group tags fromMs toMs order after limit cursor state since until'
  return responsesTo([
    ['name', (name) => job(node, name)],
    [
      'job',
      (options) => job(node, 'other', options),
      [...shared, ...wrong('resultSchema upgrade')],
    ],
    ['begin', (options) => made.begin(0, options), begin],
    ['input', (input) => made.begin(input, { id: 'a' }), [2, noop, Promise.resolve()]],
    ['handler', made.consume],
    [
      'consume',
      (options) => made.consume(noop, options),
      wrong('xyz concurrency attemptsMax backoff crashesMax timeoutMs ttlMs'),
    ],
    ['event', (name) => made.on(name, noop)],
    ['listener', (listener) => made.on('failed', listener)],
    ['list', (options) => all(made.list(options)), [...wrong(listing), { after: 'x1:a' }]],
    ['watchAll', made.watchAll, wrong('xyz after cursor')],
    ['options of cancel', (options) => made.cancel('a', options), wrong('xyz status')],
    [
      'reschedule',
      (changes) => made.reschedule('a', changes),
      wrong('xyz priority delay runAt data'),
    ],
    ['rescheduleAll', (changes) => made.rescheduleAll({}, changes), wrong('input')],
    ['filter of rescheduleAll', (filter) => made.rescheduleAll(filter, { priority: 1 })],
    ...sharedMethods(made),
  ])
})

testOutput('misuse of workflows', async ({ node }) => {
  const made = workflow(node, 'w', {}, (_, flow) => flow.emit('s', 1))
  await made.run(0, { id: 'ended' })
  const cursors = ['a.1', 'a.1x', '!a.1'].map((after) => ({ after }))
  return responsesTo([
    ['name', (name) => workflow(node, name, {}, noop)],
    ['function', (run) => workflow(node, 'other', {}, run)],
    [
      'workflow',
      (options) => workflow(node, 'other', options, noop),
      wrong('xyz retainMs version schema signals requests timeoutMs concurrency ttlMs'),
    ],
    [
      'second version',
      (options) => workflow(node, 'w', options, noop),
      [{}, { version: 2, ttlMs: 500 }],
    ],
    ['begin', (options) => made.begin(0, options), wrong('xyz attemptsMax')],
    ['list', (options) => all(made.list(options)), wrong('status')],
    ...['signal', 'ask'].flatMap((method) => [
      [`run of ${method}`, (id) => made[method](id, 'm'), ['absent', 'ended']],
      [`name of ${method}`, (name) => made[method]('a', name)],
      [`payload of ${method}`, (payload) => made[method]('a', 'm', payload), [noop]],
      [
        method,
        (options) => made[method]('a', 'm', 0, options),
        wrong('xyz id signal idempotencyKey'),
      ],
    ]),
    [
      'signalOrBegin',
      (options) => made.signalOrBegin('a', 'm', 0, 0, options),
      wrong('xyz id priority idempotencyKey signalId'),
    ],
    [
      'stream',
      (options) => all(made.stream('absent', 's', options)),
      [...wrong('xyz after signal cursor'), ...cursors],
    ],
    ['name of stream', (name) => all(made.stream('ended', name))],
    [
      'fork',
      (options) => made.fork('ended', options),
      [...wrong('xyz before number'), {}].map((one) => ({ before: 'a', ...one })),
    ],
    ['run of fork', (id) => made.fork(id, { before: 'a' }), ['absent']],
    ['export', made.export, wrong('xyz')],
    ...['skip', 'rollBack', 'force'].map((name) => [name, (text) => made[name]('a', text)]),
    ...sharedMethods(made),
  ])
})

testOutput('misuse of schedules', ({ node }) => {
  const to = job(node, 'j')
  const made = schedules(node, 's', { to })
  const ofRuns = schedules(node, 'runs', { to: workflow(node, 'w', {}, hang) })
  const entries = wrong('xyz everyMs cron priority attemptsMax pattern tz every data args').map(
    (one) => ({ everyMs: 100, ...one }),
  )
  const timings = [{}, { cron: 1 }, { cron: '* * * * *' }]
  return responsesTo([
    ['name', (name) => schedules(node, name, { to })],
    [
      'schedules',
      (options) => schedules(node, 's', options),
      [...wrong('xyz to missed overlap job workflow'), { missed: 'all' }].map((one) => ({
        to,
        ...one,
      })),
    ],
    [
      'set',
      (entry) => made.set('k', entry),
      [...entries, ...timings, { everyMs: 100, input: noop }],
    ],
    ['set for a workflow', (entry) => ofRuns.set('k', entry), [{ everyMs: 100, timeoutMs: 1 }]],
    ...['set', 'find', 'delete'].map((name) => [`key of ${name}`, made[name]]),
  ])
})

testOutput('misuse of flow', ({ node, pass }) => {
  const child = job(node, 'j')
  let body = (_flow): unknown => undefined
  const made = workflow(node, 'w', {}, (_, flow) => body(flow))
  const parkedBy = (call) => async (value) => {
    body = (flow) => call(flow, value)
    const { id } = await made.begin(0)
    await pass(20)
    const { status, parked, error } = await made.find(id)
    return `${status}: ${parked?.reason ?? error?.message ?? 'no error'}`
  }
  const named =
    'step transaction sleep waitForSignal waitForRequest waitForAny run begin signal onCancel now random uuid patched'
  const rows = [
    ...named.split(' ').map((method) => [`name of ${method}`, (flow, name) => flow[method](name)]),
    ...['step', 'transaction', 'sleep', 'run', 'begin', 'onCancel'].map((method) => [
      `second argument of ${method}`,
      (flow, value) => flow[method]('a', value),
    ]),
    [
      'step',
      (flow, options) => flow.step('a', noop, options),
      [
        ...wrong(
          'xyz signal compensate pivot attemptsMax backoff timeoutMs retries attempts retry',
        ),
        ...inside('backoff', {}, 'xyz baseMs capMs jitter'),
        { pivot: true, compensate: noop },
      ],
    ],
    ['sleep', (flow, options) => flow.sleep('a', 1, options), wrong('xyz')],
    ...['waitForSignal', 'waitForRequest'].map((method) => [
      method,
      (flow, options) => flow[method]('a', options),
      [{ xyz: 1 }, { timeoutMs: '1' }],
    ]),
    [
      'waitForAny',
      (flow, options) => flow.waitForAny('a', options),
      [{}, { signals: [1] }, { signals: ['s'], xyz: 1 }, ...wrong('signals requests')],
    ],
    [
      'run',
      (flow, options) => flow.run('a', child, 0, options),
      [
        ...wrong('xyz compensate detached priority group delayMs tags'),
        { detached: true, compensate: noop },
      ],
    ],
    ['signal', (flow, receiver) => flow.signal('a', receiver, 'id', 's'), [child]],
    ['input of a child', (flow) => flow.run('a', child, noop)],
    ['input of continueAsNew', (flow) => flow.continueAsNew(noop)],
    ['result of a step', (flow) => flow.step('a', () => noop)],
    ['result of the run', () => noop],
    ['a call inside a step', (flow) => flow.step('a', () => flow.now())],
    ...[['sleep', 1], ['waitForSignal'], ['waitForRequest']].map(([method, argument]) => [
      `${method} twice`,
      (flow) => Promise.all([flow[method]('a', argument), flow[method]('a', argument)]),
    ]),
  ]
  return responsesTo(rows.map(([title, call, values]) => [title, parkedBy(call), values]))
})
