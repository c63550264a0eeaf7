import { describe, expect, it } from 'vitest'
import { check } from '../checker.ts'
import type { Disturbance, Event, Sample } from '../history.ts'
import { effectRules, growthRules } from './rules.ts'

const rules = { ...effectRules, ...growthRules }
/** The event at position `n` happens at second `n`. */
const brokenBy = (events: Event[]) =>
  Object.keys(
    check(
      events.map((event, position) => ({ ...event, atMs: position * 1_000 })),
      rules,
    ),
  )

const started = (fields: object = {}): Event => ({
  type: 'started',
  id: 'a',
  process: 'one',
  ...fields,
})
const finished = (fields: object = {}): Event => ({
  type: 'finished',
  id: 'a',
  process: 'one',
  how: 'returned',
  hasResult: true,
  ...fields,
})
const threw = finished({ how: 'threw', hasResult: undefined })
const effect = (fields: object = {}): Event[] => [started(fields), finished(fields)]
const steps = (...names: string[]): Event[] => names.flatMap((step) => effect({ step }))
const completed = (name: string, events: Event[], result?: unknown): Event[] => [
  { type: 'submitted', id: 'a', name },
  ...events,
  { type: 'ended', id: 'a', status: 'completed', result },
]
const invoice = ['draft', 'render'].flatMap((step) => effect({ id: 'a/invoice', step }))
const order = (children: Event[]) =>
  completed('order', [...steps('reserve'), ...children, ...steps('confirm')])
const killed: Event = { type: 'exited', process: 'one', how: 'killed' }
const due = (dueMs: number): Event => ({ type: 'due', schedule: 's', dueMs, process: 'one' })
const during = (kind: Disturbance, events: Event[]): Event[] => [
  { type: 'disturbed', kind },
  ...events,
  { type: 'lifted', kind },
  { type: 'recovered', kind },
]
const samples = (measure: Sample['measure'], valueAt: (minute: number) => number): Event[] =>
  Array.from({ length: 60 }, (_, minute) => ({
    type: 'sample',
    measure,
    of: 'one',
    value: valueAt(minute),
  }))

const wrongHistories: Record<string, Record<string, Event[]>> = {
  'completed work had exactly its effects, in order': {
    'a handler that only threw': completed('mail', [started(), threw]),
    'a handler that returned after the end': [...completed('mail', [started()]), finished()],
    'a skipped step': completed('invoice', steps('render')),
    'swapped steps': completed('invoice', steps('render', 'draft')),
    'a skipped child': order(invoice),
    'both branches of a guard': completed('checkout', steps('old', 'new'), ['new']),
  },
  'each effect has one idempotency key of its own': {
    'a new key in a retry': [started({ key: 'x' }), threw, started({ key: 'y' })],
    'a shared key': [started({ key: 'x' }), started({ id: 'b', key: 'x' })],
  },
  'nothing starts after its end': {
    'even after a crash': [...completed('mail', effect()), killed, started()],
  },
  'no due time runs twice': {
    'without a disturbance': [due(0), due(0)],
    'in a short failover': during('failover', [due(0), due(0)]),
  },
  'no due time runs early': { 'by a millisecond': [due(1)] },
  'memory, connections and the store level off': {
    'a heap that gains 60 kB a minute': samples('heap', (minute) => 30e6 + minute * 60e3),
    'an RSS that gains 1 MB a minute': samples('RSS', (minute) => 120e6 + minute * 1e6),
    'a store that keeps growing': samples('size', (minute) => 5e6 + minute * 200e3),
    'three rows left behind a minute': samples('entries', (minute) => minute * 3),
    'a connection leaked every three minutes': samples('connections', (minute) => 12 + minute / 3),
  },
  'all work ends, with its result': {
    'a job lost in a failover': during('failover', [{ type: 'submitted', id: 'a', name: 'mail' }]),
  },
  'unrelated work does not run twice': {
    'a result lost in a short failover': during('failover', [...effect(), started()]),
    'a result lost in the upgrade': during('upgrade', [...effect(), started()]),
  },
}

const correctHistories: Record<string, Event[]> = {
  'a run with its children': order([...invoice, ...effect({ id: 'a/shipping' })]),
  'one branch of a guard': completed('checkout', steps('new'), ['new']),
  'a retry with the same key': completed('mail', [
    started({ key: 'x' }),
    threw,
    ...effect({ key: 'x' }),
  ]),
  'a due time repeated after a crash': [due(0), killed, due(0)],
  'a heap that warms up': samples('heap', (minute) => 20e6 + Math.min(minute, 20) * 1e6),
  'a late burst': samples('entries', (minute) => (minute > 55 ? 5_000 : 500)),
}

it('every rule has a history that breaks it', () => {
  expect(Object.keys(wrongHistories)).toEqual(expect.arrayContaining(Object.keys(rules)))
})

describe.each(Object.entries(wrongHistories))('the rule "%s" alone rejects', (rule, histories) => {
  it.each(Object.entries(histories))('%s', (_, events) => {
    expect(brokenBy(events)).toEqual([rule])
  })
})

it.each(Object.entries(correctHistories))('the rules accept %s', (_, events) => {
  expect(brokenBy(events)).toEqual([])
})
