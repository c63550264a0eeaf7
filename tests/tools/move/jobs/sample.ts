/** Jobs and runs in every state, stored through the port. */
import type { JobWrite } from '../../../../src/core/ports/jobs/job-exchange.ts'
import type { JobStore, NewJob } from '../../../../src/core/ports/jobs/job-store.ts'
import { neverMs } from '../../../../src/core/ports/jobs/stored-job.ts'

export const hourMs = 3_600_000
export const odd = 'a\'"\\ {x}:, ?$1 \n ä😀 '
export const oddIds = [
  odd,
  ' ',
  'null',
  '0',
  '007',
  '1e3',
  'Case',
  'case',
  'case ',
  '["x"]',
  '😀'.repeat(100),
]
export const statuses = [
  'delayed',
  'waiting',
  'running',
  'compensating',
  'parked',
  'completed',
  'failed',
  'cancelled',
]
export const tags = { customer: odd, 0: '1' }
export const debounce = { key: odd, delayMaxMs: 2 * hourMs }
export const texts = (length: number, prefix = ''): string[] =>
  Array.from({ length }, (_, at) => `${prefix}${at}`)
export const end = (status = 'completed', inMs = hourMs) => ({
  to: 'end',
  inMs,
  status,
  result: `${status} ${odd}`,
})

export function callsOn(store: JobStore, name: string) {
  const plain = { meta: '{}', group: '', priority: 0, delayMs: 0, hasParent: false }
  const calls = {
    add: (...jobs: Partial<NewJob>[]) =>
      store.add(
        name,
        jobs.map((job) => ({ ...plain, input: `of ${job.id}`, ...job })),
      ),
    write: async (...writes: JobWrite[]) =>
      (await store.exchange(name, { writes })).written.map(({ outcome }) => outcome),
    async take(limit: number, overridesStatus = false) {
      const take = { lease: 'L', ttlMs: hourMs, after: '', pins: overridesStatus, limit }
      return (await store.exchange(name, { writes: [], tends: true, take })).taken.map(
        ({ id }) => id,
      )
    },
    /** Adds a job, leases it under `L`, and applies the writes. No other job may be waiting. */
    async run(job: Partial<NewJob>, writes: Partial<JobWrite>[] = [], overridesStatus = false) {
      await calls.add(job)
      await calls.take(1, overridesStatus)
      for (const write of writes) {
        const [outcome] = await calls.write({ id: job.id, lease: 'L', ...write })
        if (outcome !== 'applied') throw new Error(`a write to ${job.id} was ${outcome}`)
      }
    },
  }
  return calls
}

export async function fillStates(store: JobStore): Promise<void> {
  await store.declare('mail', 'job')
  const mail = callsOn(store, 'mail')
  const unique = (key: string, until = 'ended') => ({ key, until })
  await mail.run({ id: 'running', tags, unique: unique('running') }, [
    { progress: odd, receipt: 'r1', attempt: -3 },
  ])
  await mail.run({ id: 'replaced', unique: unique('twice', 'started') })
  await mail.add({ id: 'holder', delayMs: hourMs, unique: unique('twice', 'started') })
  await mail.run({ id: 'backoff' }, [
    { entries: [{ value: 'error' }], move: { to: 'release', inMs: hourMs } },
  ])
  for (const status of ['completed', 'failed', 'cancelled'])
    await mail.run({ id: status, tags, unique: unique(status) }, [
      { entries: [{ value: '' }], output: [status], move: end(status) },
    ])
  await mail.run({ id: 'reporting', hasParent: true }, [{ move: end('failed', 5 * hourMs) }])
  await mail.run({ id: 'reported', hasParent: true }, [
    { move: end() },
    { lease: undefined, move: { to: 'reported' } },
  ])
  await mail.run({ id: 'requeued', group: 'a' }, [{ entries: [{ value: 'kept', key: 'k' }] }])
  await mail.run({ id: 'expired' }, [
    { entries: [{ value: 'gone' }], output: ['gone'], move: end('completed', 0) },
  ])
  await mail.add({ id: 'debounced', delayMs: hourMs, debounce, tags })
  await mail.add(
    ...oddIds.map((id) => ({
      id,
      delayMs: hourMs,
      group: id,
      input: id,
      meta: JSON.stringify({ id }),
    })),
  )
  await mail.add(
    { id: 'a9', group: 'a', unique: unique(odd, 'started') },
    { id: 'b9', group: odd, input: '' },
    { id: 'a1', group: 'a', tags },
    { id: 'urgent', group: 'a', priority: 1_000 },
    { id: 'b1', group: odd, hasParent: true },
  )
  await mail.write({ id: 'requeued', lease: 'L', move: { to: 'release', inMs: 0, requeue: true } })

  await store.declare('order', 'workflow')
  const order = callsOn(store, 'order')
  const steps = [
    { value: 'first', key: `step:${odd}` },
    { value: odd },
    { value: 'null', key: '1' },
  ]
  const asleep = { to: 'release', inMs: neverMs } as const
  await order.run(
    { id: 'asleep', entry: { value: 'begun', key: 'signal' } },
    [{ entries: steps, output: ['one', odd], tags, move: asleep }],
    true,
  )
  await order.run(
    { id: 'parked' },
    [{ status: 'parked', move: { to: 'release', inMs: hourMs } }],
    true,
  )
  await order.run({ id: 'undoing' }, [{ status: 'compensating', entries: steps }], true)
  await order.run({ id: 'finished' }, [{ entries: steps, move: end() }], true)
  await order.run(
    { id: 'woken' },
    [{ move: asleep }, { lease: undefined, move: { to: 'wake' } }],
    true,
  )
  await store.pause('order', true)

  await store.declare('empty', 'job')
}

/** More than a page holds: of jobs, of large inputs, and of one job's entries and output. */
export async function fillLarge(store: JobStore): Promise<void> {
  await store.declare('large', 'workflow')
  const large = callsOn(store, 'large')
  const values = texts(12).map((text) => text.padEnd(900_000, 'x'))
  await large.run({ id: 'long' }, [
    ...texts(5).map((batch) => ({
      entries: texts(500, `${batch}:`).map((key) => ({ key, value: key })),
      output: texts(500, batch),
    })),
    { move: end() },
  ])
  await large.run(
    { id: 'wide' },
    values.map((value) => ({ entries: [{ value }] })),
  )
  for (const [at, input] of values.entries())
    await large.add({ id: `input${at}`, input, delayMs: hourMs })
  for (const batch of ['z', 'y', 'x'])
    await large.add(
      ...texts(800, batch).map((id) => ({ id, entry: batch === 'y' ? { value: id } : undefined })),
    )
}
