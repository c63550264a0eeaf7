import { describe, expect, it } from 'vitest'
import { check, type Rule } from './checker.ts'
import type { Disturbance, Event, Expectation } from './history.ts'

/** The event at position `n` happens at second `n`. */
const violationsOf = (events: Event[]) =>
  check(events.map((event, position) => ({ ...event, atMs: position * 1_000 })))

const submitted = (expectation: Expectation = {}): Event => ({
  type: 'submitted',
  id: 'a',
  name: 'mail',
  ...expectation,
})
const started = (process = 'one', step?: string): Event => ({
  type: 'started',
  id: 'a',
  process,
  ...(step && { step }),
})
const finished = (how: 'returned' | 'threw' | 'aborted'): Event => ({
  type: 'finished',
  id: 'a',
  process: 'one',
  how,
})
const completed: Event = { type: 'ended', id: 'a', status: 'completed', result: 7 }
const failed = (error = 'its worker crashed'): Event => ({
  type: 'ended',
  id: 'a',
  status: 'failed',
  error,
})
const rejected = (outcome: string, error = 'no_cards'): Event => ({
  type: 'call-failed',
  id: 'a',
  outcome,
  error,
})
const killed = (process = 'one'): Event => ({ type: 'exited', process, how: 'killed' })
const connections = (count: number, max = 10): Event => ({ type: 'connections', count, max })
const due = (...seconds: number[]): Event[] =>
  seconds.map((second) => ({ type: 'due', schedule: 's', dueMs: second * 1_000 }))
const schedule = (catchesUp: boolean, fromSecond: number, toSecond: number): Event => ({
  type: 'schedule',
  schedule: 's',
  everyMs: 1_000,
  catchesUp,
  fromMs: fromSecond * 1_000,
  toMs: toSecond * 1_000,
})
const during = (kind: Disturbance, events: Event[], recovery: Event[] = []): Event[] => [
  { type: 'disturbed', kind },
  ...events,
  { type: 'lifted', kind },
  ...recovery,
  { type: 'recovered', kind },
]
const oneAttempt = submitted({ hasOneAttempt: true })
const probe = submitted({ role: 'probe' })
const refusedInput = submitted({ role: 'refused-input', reason: 'no_cards' })
const refusedResult = submitted({ role: 'refused-result', reason: 'no_cards' })

const wrongHistories: Record<Rule, Record<string, Event[]>> = {
  'no job fails unrun': {
    'without a disturbance': [submitted(), failed()],
    'with one attempt, during a table lock': [oneAttempt, ...during('table-lock', [], [failed()])],
    'with one attempt, after a lost reply': [
      oneAttempt,
      ...during('killed-connections', [failed()]),
    ],
    'with attempts left, after a crash': [submitted(), killed(), failed()],
    'with one attempt, begun after the crash': [killed(), oneAttempt, failed()],
  },
  'neighbours of a poison job do not fail': {
    'one that ran': [submitted({ role: 'neighbour' }), started(), killed(), failed()],
    'one that did not run': [submitted({ role: 'neighbour' }), killed(), failed()],
  },
  'healthy work does not fail': {
    'one attempt beside a locked row': [
      oneAttempt,
      started(),
      ...during('user-transactions', [failed()]),
    ],
    'attempts left after a table lock': [
      submitted(),
      started(),
      ...during('table-lock', [failed()]),
    ],
  },
  'all work ends, with its result': {
    'a lost job': [submitted()],
    'a wrong result': [submitted({ result: 8 }), started(), completed],
    'a result without a run': [submitted(), completed],
  },
  'a poison job or refused value fails, with the reason': {
    'a poison job that never ends': [submitted({ role: 'poison' }), started(), killed()],
    'a refused result that never ends': [refusedResult, started()],
    'a refused result with another reason': [refusedResult, started(), failed()],
    'a refused input without an error': [refusedInput],
    'a refused input with another reason': [refusedInput, rejected('invalid', 'timeout')],
    'a refused input with an unknown outcome': [refusedInput, rejected('unknown')],
  },
  'a rolled-back job does not run': {
    'one that runs': [submitted({ role: 'rolled-back' }), started()],
  },
  'unrelated work goes on': {
    'a job that ends after the lock': during('user-transactions', [probe, started()], [completed]),
    'a schedule that runs only earlier times': [
      ...during('refused-values', [probe, started(), completed, ...due(1)], due(2)),
      schedule(true, 1, 2),
    ],
  },
  'unrelated calls do not fail': {
    'beside a locked row': during('user-transactions', [
      submitted(),
      rejected('not-applied'),
      started(),
      completed,
    ]),
    'after the recovery': [
      ...during('table-lock', []),
      submitted(),
      rejected('unknown'),
      started(),
      completed,
    ],
    'a locked call with an unknown outcome': [
      submitted({ role: 'locked' }),
      rejected('unknown'),
      started(),
      completed,
    ],
  },
  'a finished step is not repeated': {
    'even after a crash': [
      started('one', 'pay'),
      { type: 'step-resolved', id: 'a', step: 'pay' },
      killed(),
      started('two', 'pay'),
    ],
  },
  'unrelated work does not run twice': {
    'a lease lost beside a locked row': during('user-transactions', [
      started(),
      finished('aborted'),
      started('two'),
    ]),
    'a result lost in a deploy': during('rolling-deploy', [
      started(),
      finished('returned'),
      started('two'),
    ]),
    'after a short outage': [started(), ...during('killed-connections', [], [started('two')])],
    'after the crash of another process': [started(), killed('three'), started('two')],
    'a step': [started('one', 'pay'), started('two', 'pay')],
  },
  'no due time is lost': {
    'a gap': [...due(1, 3), schedule(true, 1, 3)],
    'the first time': [...due(2, 3), schedule(true, 1, 3)],
    'the last time': [...due(1, 2), schedule(true, 1, 3)],
    'in an outage, although it catches up': [...during('table-lock', due(2)), schedule(true, 1, 2)],
    'in a deploy': [...during('rolling-deploy', due(2)), schedule(false, 1, 2)],
    'after the recovery': [...during('table-lock', []), ...due(2, 4), schedule(false, 2, 4)],
  },
  'connections stay bounded': { 'two samples in a row': [connections(11), connections(12)] },
  'no process fails': { 'an uncaught error': [{ type: 'exited', process: 'one', how: 'failed' }] },
}

const correctHistories: Record<string, Event[]> = {
  'a retry after an error': [
    submitted({ result: 7 }),
    started(),
    finished('threw'),
    started('two'),
    completed,
  ],
  'a repeat after a crash': [submitted(), started(), killed(), started('two'), completed],
  'a repeat after a table lock': [started(), ...during('table-lock', [], [started('two')])],
  'a repeat after a long outage': [
    started(),
    ...during('killed-connections', due(1, 2, 3, 4), [started('two')]),
  ],
  'a job that a shutdown gave back': during('rolling-deploy', [
    started(),
    finished('aborted'),
    started('two'),
  ]),
  'one attempt that a crash may have used': [oneAttempt, killed(), failed()],
  'one attempt whose lease a table lock ended': [
    oneAttempt,
    started(),
    ...during('table-lock', [], [failed()]),
  ],
  'a call that fails in an outage': during('killed-connections', [
    submitted(),
    rejected('unknown'),
    started(),
    completed,
  ]),
  'a locked call that gives up': [
    submitted({ role: 'locked' }),
    rejected('not-applied'),
    started(),
    completed,
  ],
  'a debounced call': [
    { type: 'submitted', id: 'b', name: 'mail' },
    { type: 'begun', id: 'b', storedId: 'a' },
    started(),
    { ...completed, id: 'b' },
  ],
  'a refused input': [refusedInput, rejected('invalid')],
  'a refused result': [refusedResult, started(), failed('violates no_cards')],
  'work that goes on': [
    ...during('refused-values', [probe, started(), completed, ...due(2)]),
    schedule(true, 2, 2),
  ],
  'a missed time in an outage': [...during('table-lock', due(2)), schedule(false, 1, 2)],
  'connections of a process that has just ended': [connections(12, 13), connections(12)],
  'connections that are being replaced': [connections(10), connections(14), connections(10)],
}

describe.each(Object.entries(wrongHistories))('the rule "%s" alone rejects', (rule, histories) => {
  it.each(Object.entries(histories))('%s', (_, events) => {
    expect(Object.keys(violationsOf(events))).toEqual([rule])
  })
})

it.each(Object.entries(correctHistories))('the checker accepts %s', (_, events) => {
  expect(violationsOf(events)).toEqual({})
})
