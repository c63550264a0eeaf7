import { expect, it } from 'vitest'
import { formatDetail, formatName } from '../../../../src/tools/cli/work/format.ts'

it('names the child of a step, so that a command can act on it', () => {
  const link = { kind: 'workflow', name: 'ship', id: 'order/o/shipping@1' }
  const text = formatDetail({
    kind: 'workflow',
    name: 'order',
    id: 'o',
    status: 'running',
    facts: [],
    values: [],
    timeline: [{ type: 'child', label: 'shipping', status: 'parked', link }],
  })
  expect(text).toContain('child  shipping  parked  (workflow ship order/o/shipping@1)')
})

it('prints a trace id, and the frames of a repeated failure once', () => {
  const attemptList = [1, 2, 3].map((attempt) => ({
    attempt,
    status: 'failed',
    stack: `Error: timeout ${attempt}\n    at charge (pay.js:1:1)`,
  }))
  const facts = [{ label: 'Trace', traceId: 'abc123' }]
  const text = formatDetail({
    kind: 'job',
    name: 'pay',
    id: 'a',
    status: 'failed',
    facts,
    values: [],
    attemptList,
  })
  expect(text).toContain('Trace: abc123')
  expect([text.match(/timeout/g).length, text.match(/at charge/g).length]).toEqual([3, 1])
})

it('counts overdue jobs apart from delayed ones', () => {
  const health = { ready: 3, workers: { count: 0 } }
  const named = { name: 'expire', counts: { delayed: 5 }, overdue: 3, health }
  expect(formatName('job', named)).toBe('job  expire  2 delayed, 3 overdue, no worker')
})
