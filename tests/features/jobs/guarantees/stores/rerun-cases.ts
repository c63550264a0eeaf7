/** Work that has ended runs again: by a retry, or as a new run with its id. */
import { job, workflow } from 'holdfast/jobs'
import type { Cases } from './fixture.ts'

const unique = { key: 'k "ä😀' }
const held = { code: 'unique-key-held', outcome: 'not-applied' }
const plain = { input: '1', meta: '{}', group: '', priority: 0, delayMs: 0, hasParent: false }

export const rerunCases: Cases = {
  async 'a retry takes its unique key again, unless another job holds it'({ node, expect }) {
    const jobs = job(node, 'j')
    for (const id of 'abc') await jobs.begin(1, { id, unique }).then(() => jobs.cancel(id))
    await jobs.begin(1, { id: 'd', unique })
    await expect(jobs.retry('a')).rejects.toMatchObject(held)
    await jobs.cancel('d')
    await jobs.discard('d')
    expect(await jobs.retry('a')).toBe(true)
    expect(await jobs.begin(1, { unique })).toEqual({ id: 'a', isNew: false })
    await jobs.cancel('a')
    expect(await jobs.retryAll({ status: 'cancelled' })).toBe(1)
  },

  async 'of concurrent retries and begins with one key, one wins'({ node, expect, another }) {
    const [a, b, c] = [node, await another(), await another()].map((one) => job(one, 'j'))
    for (const id of 'ab') await a.begin(1, { id, unique }).then(() => a.cancel(id))
    for (let round = 0; round < 3; round++) {
      await Promise.allSettled([a.retry('a'), b.retry('b'), c.begin(1, { unique })])
      expect(await a.cancelAll()).toBe(1)
    }
  },

  async 'a key in an open transaction delays only its own retry'({ node, expect, transaction }) {
    const { batch, database } = await node.port('jobs')
    if (database === undefined || database.dialect === 'sqlite') return
    const jobs = job(node, 'j')
    for (const id of 'ab') await jobs.begin(1, { id, unique }).then(() => jobs.cancel(id))
    await jobs.discard('b')
    // Without a key in the write, as for a job of release 0.4.
    const writes = ['a', 'b'].map((id) => ({ id, move: { to: 'retry', unique: {} } }) as const)
    await transaction([1], async (tx) => {
      await jobs.beginIn(tx, 1, { unique })
      expect(await batch.exchange([{ name: 'j', exchange: { writes } }])).toMatchObject([
        { written: [{ outcome: 'locked' }, { outcome: 'absent' }] },
      ])
    })
    await expect(jobs.retry('a')).rejects.toMatchObject(held)
  },

  async 'a key that lasts until the start does not stop a retry'({ node, expect }) {
    const jobs = job(node, 'j')
    const options = { unique: { ...unique, until: 'started' } } as const
    const { id } = await jobs.begin(1, options)
    await jobs.cancel(id)
    await jobs.begin(1, options)
    expect(await jobs.retry(id)).toBe(true)
  },

  async 'a resumed run takes its unique key again'({ node, expect }) {
    const runs = workflow(node, 'w', {}, async () => 1)
    await runs.begin(1, { id: 'a', unique })
    await runs.force('a', 'stuck')
    await runs.begin(1, { id: 'b', unique })
    await expect(runs.resume('a')).rejects.toMatchObject(held)
    await runs.force('b', 'stuck')
    expect(await runs.resume('a')).toBe(true)
    expect(await runs.begin(1, { unique })).toEqual({ id: 'a', isNew: false })
  },

  async 'one write replaces an ended job, and only the one that was read'({ node, expect }) {
    const store = await node.port('jobs')
    await store.declare('j', 'job')
    const write = async (change) =>
      (await store.exchange('j', { writes: [{ id: 'a', ...change }] })).written[0]
    await store.add('j', [
      { ...plain, id: 'a', tags: { n: 'old' }, entry: { value: 'x', key: 'old' } },
    ])
    const take = { lease: 'L', ttlMs: 600_000, pins: true, after: '', limit: 1 }
    await store.exchange('j', { writes: [], take })
    await write({
      lease: 'L',
      output: ['o'],
      move: { to: 'end', inMs: 600_000, status: 'failed', result: 'r' },
    })
    const [{ createdAtMs, changedAtMs }] = await store.get('j', ['a'])
    const fields = {
      input: unique.key,
      meta: '{"a":1}',
      group: 'g',
      priority: 3,
      tags: { n: 'new' },
    }
    const entries = [{ value: unique.key, key: unique.key }, { value: '2' }]
    const replace = (times = {}) => {
      const replaces = { createdAtMs, changedAtMs, ...times }
      return write({
        move: { to: 'delete', successor: { ...fields, delayMs: 600_000, entries, replaces } },
      })
    }
    for (const times of [{ createdAtMs: createdAtMs - 1 }, { changedAtMs: changedAtMs - 1 }])
      expect(await replace(times)).toMatchObject({ outcome: 'refused', status: 'failed' })
    expect(await replace()).toEqual({
      outcome: 'applied',
      state: 'delayed',
      status: 'delayed',
      entries: 2,
    })
    const page = {
      status: 'delayed',
      fromMs: 0,
      toMs: 9e15,
      isNewestFirst: true,
      limit: 9,
    } as const
    const { jobs } = await store.list('j', { ...page, tags: fields.tags })
    expect(jobs).toMatchObject([
      { ...fields, attempt: 0, result: undefined, startedAtMs: undefined },
    ])
    expect(jobs[0].createdAtMs).toBeGreaterThan(createdAtMs)
    expect([await store.journal('j', 'a', 0, 9), await store.output('j', 'a', 0, 9)]).toEqual([
      entries,
      [],
    ])
    expect(await write({ entries })).toMatchObject({ outcome: 'repeated' })
    expect(await job(node, 'j').stats()).toMatchObject({ delayed: 1, failed: 0 })
  },

  async 'concurrent senders replace a run once, and lose no signal'({ node, expect, another }) {
    const senders = [node, await another(), await another()].map((one) =>
      workflow(one, 'w', {}, async () => 1),
    )
    const send = (runs, n) =>
      runs.signalOrBegin('r', 's', n, n, { id: `${n}`, tags: { n: `${n}` } })
    await send(senders[0], 0)
    await senders[0].force('r', 'stuck')
    const results = await Promise.all(senders.map(send))
    expect(results.filter(({ isNew }) => isNew)).toHaveLength(1)
    expect((await senders[0].find('r')).signals.map(({ payload }) => payload).sort()).toEqual([
      0, 1, 2,
    ])
  },
}
