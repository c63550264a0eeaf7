/** The methods of a job check their arguments, and change only the jobs that they should. */
import { job } from 'holdfast/jobs'
import { expect } from 'vitest'
import { fail, quickly } from '../helpers.ts'
import { hang, test } from '../virtual-time.ts'

test('a wrong argument is named, and a known mistake gets a suggestion', async ({ node }) => {
  const mail = job(node, 'mail')
  const consume = (options) => () => mail.consume(fail, options)
  for (const [call, message] of [
    [() => job(node, ''), 'name of the job'],
    [() => job({}, 'a'), 'node'],
    [() => job(node, 'a', 5), 'options of the job "a"'],
    [() => job(node, 'a', { version: 0 }), 'of the job "a"'],
    [() => job(node, 'a', { permits: 0 }), /permits of .*job "a"/],
    [() => job(node, 'a', { resultSchema: 5 }), 'resultSchema of the job "a"'],
    [() => job(node, 'a', { concurrency: 1 }), /did you mean.*permits/],
    [() => job(node, 'a', { result: 1 }), /did you mean.*resultSchema/],
    [
      () => mail.consume('./handler.js'),
      'handler of job "mail" is a string; expected a function, or new URL(',
    ],
    [() => mail.consume({}), 'handler of job "mail"'],
    [() => mail.consume(null), 'handler of job "mail"'],
    [consume(5), 'options of consume() of job "mail"'],
    [consume({ concurrency: 0 }), /concurrency of job "mail".* 1 to 10000/],
    [consume({ ttlMs: 99 }), /ttlMs of job "mail".* 100 to 86400000/],
    [consume({ crashesMax: -1 }), /crashesMax of job "mail".* 0 to 1000/],
    [consume({ attemptsMax: 0 }), 'attemptsMax of'],
    [consume({ timeoutMs: 0 }), 'timeoutMs of'],
    [consume({ backoff: { baseMs: -1, capMs: 1 } }), 'baseMs'],
    [consume({ lockDuration: 1 }), /consume\(\) of job "mail".*did you mean.*ttlMs/],
    [consume({ holdMaxMs: 1 }), /did you mean.*timeoutMs/],
    [consume({ maxStalledCount: 1 }), /did you mean.*crashesMax/],
    [consume({ backoffStrategy: 1 }), /did you mean.*backoff/],
    [() => mail.consume(fail).resize(-1), /concurrency of job "mail".* 0 to 10000/],
    [() => mail.on(5, fail), 'name of an event of job "mail"'],
    [() => mail.on('failed', 5), 'listener of "failed" of job "mail"'],
    [
      () => mail.on('stalled', fail),
      'job "mail" has no event "stalled"; did you mean "leaseLost"?',
    ],
    [() => mail.on('error', fail), 'did you mean "attemptFailed"?'],
    [() => mail.on('complete', fail), 'did you mean "completed"?'],
    [
      () => mail.on('xyz', fail),
      'its events are started, completed, attemptFailed, failed, leaseLost',
    ],
    [() => mail.cancel('x', 'waiting'), 'options of cancel() of job "mail"'],
    [() => mail.cancel('x', { status: 'failed' }), 'status of cancel() of job "mail"'],
    [() => mail.cancel('x', { statu: 'waiting' }), /did you mean.*status/],
    [() => mail.reschedule('', {}), 'id of job "mail"'],
    [() => mail.reschedule('x'), 'changes of reschedule() of job "mail"'],
    [() => mail.reschedule('x', { delayMs: -1 }), 'delayMs'],
    [() => mail.reschedule('x', { delay: 1 }), /did you mean.*delayMs/],
    [() => mail.reschedule('x', { runAt: 1 }), /did you mean.*dueAtMs/],
    [() => mail.reschedule('x', { data: 1 }), /did you mean.*input/],
    [() => mail.rescheduleAll({}, { input: 1 }), 'rescheduleAll() of job "mail"'],
    [() => mail.cancelAll(5), 'cancelAll'],
    [() => mail.retryAll(5), 'retryAll'],
    [() => mail.rescheduleAll(5, { delayMs: 1 }), 'rescheduleAll'],
  ])
    await expect.soft((async () => call())(), String(message)).rejects.toThrow(message)
})

test('an unknown event is refused, also by a node that is not strict', async ({ deploy }) => {
  const { app } = await deploy((own) => job(own, 'a'), { strict: false })
  expect(() => app.on('active', fail)).toThrow(
    'job "a" has no event "active"; did you mean "started"?',
  )
})

test('a listener can be removed, and one that fails is reported', async ({
  node,
  events,
  pass,
}) => {
  const mail = job(node, 'mail')
  const heard = []
  const listener = ({ input }) => heard.push(input)
  mail.on('started', fail)
  mail.on('started', listener)
  const remove = mail.on('started', listener)
  mail.consume(() => {})
  await mail.run('both')
  remove()
  await mail.run('one')
  await pass(10)
  expect(heard).toEqual(['both', 'both', 'one'])
  const failed = { event: 'started', error: expect.stringContaining('down') }
  expect(events('listenerFailed')).toMatchObject([failed, failed])
})

const statuses = ['completed', 'failed', 'cancelled', 'running', 'waiting', 'delayed']

/** One job in each status, which is also its id. */
async function oneOfEach({ node, pass }) {
  const mail = job(node, 'mail')
  mail.consume((input) => ({ failed: fail, running: hang })[input]?.(), { attemptsMax: 1 })
  for (const id of statuses) {
    await mail.begin(id, { id, ...(['cancelled', 'delayed'].includes(id) && { delayMs: 60_000 }) })
    await pass(30)
  }
  await mail.cancel('cancelled')
  await mail.pause()
  return mail
}

for (const [title, command, accepted] of [
  ['cancel', (mail, id, at) => mail.cancel(id, at), ['cancelled', 'running', 'waiting', 'delayed']],
  [
    'cancel of waiting jobs',
    (mail, id) => mail.cancel(id, { status: 'waiting' }),
    ['cancelled', 'waiting'],
  ],
  ['cancel with no status', (mail, id) => mail.cancel(id, { status: [] }), []],
  ['retry', (mail, id) => mail.retry(id), ['failed', 'cancelled']],
  ['reschedule', (mail, id) => mail.reschedule(id, { delayMs: 9_000 }), ['waiting', 'delayed']],
  [
    'reschedule with an input',
    (mail, id) => mail.reschedule(id, { input: 1 }),
    ['waiting', 'delayed'],
  ],
]) {
  test(`${title} returns true for [${accepted}]`, async (fixture) => {
    const mail = await oneOfEach(fixture)
    const ids = [...statuses, 'unknown']
    const results = await Promise.all(ids.map((id, at) => command(mail, id, at)))
    expect(results).toEqual(ids.map((id) => accepted.includes(id)))
  })
}

for (const [title, command, changes] of [
  [
    'cancelAll',
    (mail) => mail.cancelAll(),
    { running: 'cancelled', waiting: 'cancelled', delayed: 'cancelled' },
  ],
  ['retryAll', (mail) => mail.retryAll(), { failed: 'waiting' }],
  [
    'retryAll of cancelled jobs',
    (mail) => mail.retryAll({ status: 'cancelled' }),
    { cancelled: 'waiting' },
  ],
  [
    'rescheduleAll',
    (mail) => mail.rescheduleAll({}, { delayMs: 9_000 }),
    { waiting: 'delayed', delayed: 'delayed' },
  ],
]) {
  test(`${title} changes [${Object.keys(changes)}]`, async (fixture) => {
    const mail = await oneOfEach(fixture)
    expect(await command(mail)).toBe(Object.keys(changes).length)
    const found = await Promise.all(statuses.map((id) => mail.find(id)))
    expect(found.map(({ status }) => status)).toEqual(statuses.map((id) => changes[id] ?? id))
  })
}

test("a new input has the version of its process, and keeps the job's options", async (fixture) => {
  const { node, deploy } = fixture
  await job(node, 'mail').begin('old', { id: 'x', delayMs: 60_000, attemptsMax: 3 })
  const { app } = await deploy((own) => job(own, 'mail', { version: 2, upgrade: { 1: fail } }))
  app.consume((input, { attemptsMax }) => [input, attemptsMax], quickly)
  await app.reschedule('x', { input: 'new', delayMs: 0 })
  expect(await app.wait('x')).toEqual({ status: 'completed', result: ['new', 3] })
})
