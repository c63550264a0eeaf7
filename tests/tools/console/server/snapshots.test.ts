import { expect, it } from 'vitest'
import { partitionSnapshots } from '../../../../src/tools/console/server/live-views.ts'
import type { ProcessView } from '../../../../src/tools/console/server/view.ts'

const nowMs = 100_000
const life = { service: 'a', state: 'ready', restarts: 0, startedAtMs: 0, lastExit: undefined }
const process = (instance: string, answeredAtMs: number, pid: number | null = 1): ProcessView => {
  return { ...life, paused: false, instance, pid, answeredAtMs }
}

it('parts what is published now from the last words of the silent and the dead', () => {
  const published = { a: { locks: 1 }, b: { locks: 2 }, c: { locks: 3 } }
  const processes = [process('a', nowMs), process('b', nowMs - 60_000), process('c', nowMs, null)]
  expect(partitionSnapshots(published, processes, nowMs)).toEqual({
    fresh: { a: { locks: 1 } },
    silent: { b: { locks: 2 }, c: { locks: 3 } },
  })
})

it('tells of a queue once, by the process that looked last; the rest of each stays', () => {
  const published = {
    a: { 'queues/orders': 1, sagas: 'of a' },
    b: { 'queues/orders': 2, sagas: 'of b' },
  }
  const { fresh } = partitionSnapshots(
    published,
    [process('a', nowMs - 50), process('b', nowMs)],
    nowMs,
  )
  expect(fresh).toEqual({ a: { sagas: 'of a' }, b: { 'queues/orders': 2, sagas: 'of b' } })
})

it('a process that cannot read a queue does not hide one that can', () => {
  const published = { a: { 'queues/orders': 1 }, b: { 'queues/orders': { error: 'refused' } } }
  for (const lead of [-50, 50]) {
    const processes = [process('a', nowMs + lead), process('b', nowMs)]
    expect(partitionSnapshots(published, processes, nowMs).fresh).toEqual(published)
  }
})
