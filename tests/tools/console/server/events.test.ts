import { expect, it } from 'vitest'
import { createEventLog } from '../../../../src/tools/console/server/events.ts'
import type { ProcessView } from '../../../../src/tools/console/server/view.ts'

const ready: ProcessView = {
  instance: 'order-1',
  service: 'order',
  pid: 7,
  state: 'ready',
  restarts: 0,
  startedAtMs: 0,
  lastExit: undefined,
  paused: false,
  answeredAtMs: 0,
}

it('tells how a process ended and when it was back, once each', () => {
  const log = createEventLog()
  const dead = { ...ready, pid: null, state: 'resting', lastExit: 'SIGKILL' }
  const steps = [
    ready,
    ready,
    dead,
    dead,
    { ...ready, pid: 8, state: 'starting' },
    { ...ready, pid: 8 },
  ]
  for (const [at, process] of steps.entries()) log.updateProcesses([process], at * 100)
  expect(log.recent()).toEqual([
    { atMs: 500, kind: 'returned', instance: 'order-1', afterMs: 300 },
    { atMs: 200, kind: 'ended', instance: 'order-1', how: 'SIGKILL' },
  ])
})

it('tells of a pause, and nothing of the first start or an ordered end', () => {
  const log = createEventLog()
  const starting = { ...ready, pid: null, state: 'stopped' }
  const paused = { ...ready, paused: true }
  const steps = [starting, ready, paused, ready, { ...ready, state: 'stopping' }, starting]
  for (const [at, process] of steps.entries()) log.updateProcesses([process], at * 100)
  expect(log.recent().map(({ kind, afterMs }) => [kind, afterMs])).toEqual([
    ['resumed', 100],
    ['paused', undefined],
  ])
})

it('tells of a new leader, but not of the one that was there before', () => {
  const log = createEventLog()
  const leads = (id: string, term: number) => ({
    [id]: { [`raft/${id}`]: { id, role: 'leader', term } },
  })
  log.updateLeaders(leads('a', 3), 0)
  log.updateLeaders({ ...leads('a', 3), ...leads('b', 4) }, 100)
  log.updateLeaders({ ...leads('a', 3), ...leads('b', 4) }, 200)
  expect(log.recent()).toEqual([{ atMs: 100, kind: 'elected', instance: 'b', term: 4 }])
})
