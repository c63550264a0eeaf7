/** The console puts the parts of a trace together. */
import { expect, it } from 'vitest'
import {
  assemble,
  type TracePart,
} from '../../../../src/tools/console/page/traces/assembled-trace.ts'

type Given = [
  id: string,
  parentId: string | undefined,
  kind: string,
  startMs: number,
  tookMs: number,
]

function part(instance: string, ...given: Given[]): TracePart {
  const rest = { isOpen: false, error: undefined, attributes: {}, events: [], links: [] }
  const spans = given.map(([id, parentId, kind, startMs, tookMs]) => ({
    id,
    name: id,
    parentId,
    kind,
    startMs,
    tookMs,
    ...rest,
  }))
  return { instance, traceId: 't', dropped: 0, spans }
}

it.each([0, -60_000, 60_000])(
  'TR-5: a handler lies within its call, with a skew of %i ms',
  (skew) => {
    const trace = assemble('t', [
      part(
        'bank',
        ['pay', 'call', 'server', 20 + skew, 60],
        ['sign', 'pay', 'internal', 30 + skew, 5],
      ),
      part('shop', ['order', undefined, 'server', 0, 100], ['call', 'order', 'client', 10, 80]),
    ])
    expect(trace?.rows.map(({ startMs }) => startMs)).toEqual([0, 10, 20, 30])
    expect(trace).toMatchObject({ name: 'order', tookMs: 100, hasGaps: false })
    expect(trace?.costs[0]).toEqual({ instance: 'bank', ms: 80, share: 0.8 })
  },
)

it('time in a queue belongs to no process, and a lost parent is a gap', () => {
  const trace = assemble('t', [
    part('shop', ['send', undefined, 'producer', 0, 5]),
    part('mail', ['process', 'lost', 'consumer', 95, 5]),
  ])
  expect(trace?.costs[0]).toEqual({ instance: undefined, ms: 90, share: 0.9 })
  expect(trace?.hasGaps).toBe(true)
})

it.each([
  ['a handler without its call', 'server', 'lost', { 'rpc.system.name': 'holdfast' }, true],
  ['a call without its handler', 'client', undefined, { 'rpc.system.name': 'holdfast' }, true],
  ['a request from outside', 'server', 'browser', { 'http.request.method': 'GET' }, false],
])('whether %s is a gap', (_, kind, parentId, attributes, hasGaps) => {
  const whole = part('shop', ['order', parentId, kind, 0, 5])
  const spans = whole.spans.map((span) => ({ ...span, attributes }))
  expect(assemble('t', [{ ...whole, spans }])).toMatchObject({ hasGaps })
})
