// The application under test. A worker runs jobs, workflows and schedules; the web process only begins work and waits for it.
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import {
  load,
  messagesOf,
  node,
  record,
  recorded,
  serve,
  settings,
  untilOpen,
} from './process-kit.mjs'

const { job, schedules, workflow } = await load('./jobs')
const { schedule } = await load('./compute')
const { tokenBucket } = await load('./resilience')
const { engine, url, isWorker, ttlMs, poisonAttemptsMax, refused, transactionsMax } = settings
const { isResident, retainMs, revision } = settings
const retention = retainMs === undefined ? {} : { retainMs, retainFailedMs: retainMs }
const backoff = { baseMs: 50, capMs: 200 }

/** The input says what a handler or step does. */
async function perform({ gate, failures = 0, isPoison, hasRefusedResult, text = '' }, context) {
  if (gate !== undefined) await untilOpen(gate, context.signal)
  if (isPoison) {
    await sleep(50)
    process.kill(process.pid, 'SIGKILL')
  }
  if (context.attempt <= failures) throw new Error('a planned failure')
  await sleep(context.attempt > 1 && gate !== undefined ? 300 : 10)
  return hasRefusedResult ? refused : text.length
}

const rate = tokenBucket({ count: 20, everyMs: 1_000 })
const crashing = { attemptsMax: poisonAttemptsMax, ttlMs: ttlMs / 2 }
const definitions = {
  mail: [{}, {}],
  upload: [{}, {}],
  reindex: [{}, {}],
  shipping: [{}, {}],
  charge: [{}, { attemptsMax: 1 }],
  export: [{ permits: 2 }, {}],
  sync: [{ rate, groups: { permits: 1, rate } }, {}],
  thumbnail: [{}, { ...crashing, concurrency: 4 }],
  preview: [{}, { ...crashing, concurrency: 2 }],
}
const targets = {}
for (const [name, [options, consumeOptions]] of Object.entries(definitions)) {
  targets[name] = job(node, name, { ...options, ...retention })
  if (!isWorker || (isResident && ['thumbnail', 'preview'].includes(name))) continue
  targets[name].consume(
    (input, context) =>
      recorded({ id: input.id ?? context.id, key: context.id }, context.signal, () =>
        perform(input, context),
      ),
    { concurrency: 8, ttlMs, backoff, ...consumeOptions },
  )
}

async function step(flow, id, name, input = {}) {
  const result = await flow.step(
    name,
    (context) =>
      recorded({ id, step: name, key: context.id }, context.signal, () => perform(input, context)),
    { backoff },
  )
  record({ type: 'step-resolved', id, step: name })
  return result
}

const runOptions = { ttlMs, concurrency: isWorker ? 16 : 0, ...retention }
targets.invoice = workflow(node, 'invoice', runOptions, async (input, flow) => {
  await step(flow, input.id, 'draft')
  return step(flow, input.id, 'render', input)
})
targets.order = workflow(node, 'order', runOptions, async ({ id }, flow) => {
  await step(flow, id, 'reserve')
  await flow.sleep('cool off', 200)
  const payment = await flow.waitForSignal('paid')
  const children = await Promise.all([
    flow.run('ship', targets.shipping, { id: `${id}/shipping`, text: 'parcel' }),
    flow.run('bill', targets.invoice, { id: `${id}/invoice`, text: 'pdf' }),
  ])
  await step(flow, id, 'confirm', { failures: 1 })
  return [payment, ...children]
})

/** A workflow with a step before its signal and one after. It returns their names, which `nameOf` chooses. */
const twoSteps = (nameOf) => async (input, flow) => {
  const first = nameOf('before', flow)
  await step(flow, input.id, first, input)
  await flow.waitForSignal('paid')
  const second = nameOf('after', flow)
  await step(flow, input.id, second)
  return [first, second]
}

/** Each revision replaces both steps behind a guard, and removes the guards of the previous revision. */
function guardedName(name, flow) {
  const isNew = revision === 1 || flow.patched(`${name}-${revision}`)
  return `${name}-${isNew ? revision : revision - 1}`
}

/** Each revision adds a version and keeps the previous one. The web process is not restarted, and adds them as needed. */
const refunds = []
function refund(version) {
  refunds[version] ??= workflow(
    node,
    'refund',
    { ...runOptions, version },
    twoSteps((name) => `${name}-${version}`),
  )
  return refunds[version]
}

if (revision > 0) {
  targets.checkout = workflow(node, 'checkout', runOptions, twoSteps(guardedName))
  if (revision > 1) refund(revision - 1)
  refund(revision)
}
const targetOf = ({ name, version }) => (name === 'refund' ? refund(version) : targets[name])

const tick = job(node, 'tick', retention)
const sets = {
  all: schedules(node, 'all', { to: tick, missed: 'all', overlap: 'allow' }),
  once: schedules(node, 'once', { to: tick, overlap: 'allow' }),
}
if (isWorker) {
  tick.consume(
    (name, { id }) => record({ type: 'due', schedule: name, dueMs: Date.parse(id.split('@')[1]) }),
    { concurrency: 8, ttlMs },
  )
  schedule(node, 'in-code', {
    cron: '*/4 * * * * *',
    timeZone: 'UTC',
    missed: 'all',
    ttlMs,
    run: ({ due }) => record({ type: 'due', schedule: 'in-code', dueMs: due.getTime() }),
  })
}

const recordFailure = (id, error) =>
  record({ type: 'call-failed', id, outcome: error.outcome, error: messagesOf(error) })

/** Repeats an idempotent call until it succeeds, as a careful caller does. */
async function untilApplied(id, call) {
  for (let isRepeat = false; ; isRepeat = true) {
    try {
      return await call()
    } catch (error) {
      // The earlier signal arrived, and the run has ended since.
      if (isRepeat && error.code === 'not-running') return undefined
      recordFailure(id, error)
      if (error.outcome === 'invalid') throw error
      await sleep(500)
    }
  }
}

/** The error of a killed connection is thrown by its next query. */
async function connect() {
  if (engine !== 'postgres') {
    const { createConnection } = await import('mysql2')
    return createConnection(url)
      .on('error', () => {})
      .promise()
  }
  const client = new (await import('pg')).default.Client(url).on('error', () => {})
  await client.connect()
  return client
}

let transactions = 0

/** Runs a transaction when the application has a connection to spare. */
async function inTurn(transaction) {
  while (transactions >= transactionsMax) await sleep(50)
  transactions += 1
  return transaction().finally(() => {
    transactions -= 1
  })
}

/** Calls `beginIn` in a transaction that stays open until the gate opens. */
async function beginInTransaction({ name, id, options, transaction }, input) {
  const tx = await connect()
  try {
    await tx.query('begin')
    const begun = await targets[name].beginIn(tx, input, { id, ...options })
    if (transaction.gate !== undefined) {
      record({ type: 'transaction-open', id })
      await untilOpen(transaction.gate)
    }
    await tx.query(transaction.end)
    return begun
  } finally {
    await tx.end()
  }
}

/** Only runs get their id. Debounced jobs have equal inputs, so repeating a call never reuses an id for another input. */
function inputOf({ name, id, input = {}, textLength, role }) {
  const text = role === 'refused-input' ? refused : 'x'.repeat(textLength ?? 0)
  return { ...input, text, ...(!(name in definitions) && { id }) }
}

const begin = (request) =>
  request.transaction === undefined
    ? targetOf(request).begin(inputOf(request), { id: request.id, ...request.options })
    : inTurn(() => beginInTransaction(request, inputOf(request)))

/** One call, whose job is waited for elsewhere or must not exist. */
const beginOnce = (request) =>
  begin(request).then(
    () => undefined,
    (error) => recordFailure(request.id, error),
  )

async function submit(request) {
  const { name, id, role, signalGate } = request
  const target = targetOf(request)
  if (role === 'refused-input' || role === 'rolled-back') return beginOnce(request)
  const { id: storedId } = await untilApplied(id, () => begin(request))
  record({ type: 'begun', id, storedId })
  if (['order', 'checkout', 'refund'].includes(name)) {
    if (signalGate !== undefined) await untilOpen(signalGate)
    await untilApplied(id, () => target.signal(id, 'paid', id, { id: 'payment' }))
  }
  const { status, result, error } = await untilApplied(id, () => target.wait(storedId))
  record({ type: 'ended', id, status, result, error: messagesOf(error) })
}

let isBusy = false
await serve({
  /** The requests of one call are begun in one turn of the event loop, so they can share a batch. */
  submit: (requests) => Promise.all(requests.map(submit)),
  beginOnce,
  memory() {
    globalThis.gc()
    return process.memoryUsage()
  },
  setSchedule: (set, key, cron) => sets[set].set(key, { cron, timeZone: 'UTC', input: key }),
  /** Blocks the event loop in slices, without using the processor. */
  async block(sliceMs) {
    const cell = new Int32Array(new SharedArrayBuffer(4))
    for (isBusy = true; isBusy; await nextTurn()) Atomics.wait(cell, 0, 0, sliceMs)
  },
  unblock() {
    isBusy = false
  },
})
