import { expect, it } from 'vitest'
import { span } from '../../../../../src/core/observability/span.ts'
import { readTracestate } from '../../../../../src/core/observability/tracing/propagation.ts'
import {
  type TraceRecorder,
  type TraceRecorderOptions,
  traceRecorder,
} from '../../../../../src/core/observability/tracing/recorder/trace-recorder.ts'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { type NodeFixture, withNode } from '../../../../../src/testing/with-node.ts'

const recording = (
  options: TraceRecorderOptions,
  body: (fixture: NodeFixture, traces: TraceRecorder) => Promise<void>,
) =>
  withNode(async (fixture) => {
    const traces = traceRecorder(options)
    const node = fixture.another({ observe: [traces] })
    await body({ ...fixture, node }, traces).finally(() => node.stop())
  })
const namesOf = (traces: TraceRecorder, query = {}) =>
  traces.find(query).map(({ traceId }) => traces.read(traceId)?.spans[0]?.name)
const nothing = async (): Promise<void> => {}

it(
  'TR-3: slow, failed and running traces outlive a flood of quick ones',
  recording({ tracesMax: 2, slowMs: 100 }, async ({ node }, traces) => {
    const { timers } = node.runtime
    void span(node, 'hangs', () => new Promise(() => {}))
    await span(node, 'slow', () => sleep(timers, 200))
    await span(node, 'fails', () =>
      sleep(timers, 10).then(() => Promise.reject(Object.create(null))),
    ).catch(nothing)
    for (let count = 0; count < 100; count++) await span(node, 'quick', nothing)
    expect(namesOf(traces)).toEqual(['hangs', 'slow', 'fails', 'quick', 'quick'])
    expect(namesOf(traces, { failed: true })).toEqual(['fails'])
    expect(namesOf(traces, { tookMsMin: 100, text: 'SLO' })).toEqual(['slow'])
  }),
)

it(
  'TR-4: memory stays bounded whatever runs, fails and lasts',
  recording({ tracesMax: 3, slowMs: 30 }, async ({ node }, traces) => {
    const sizes = Array.from({ length: 300 }, async (_, index) => {
      await sleep(node.runtime.timers, index)
      await span(node, `work ${index}`, async ({ set }) => {
        await sleep(node.runtime.timers, (index * 7) % 50)
        if (index % 11 === 0) set('error.type', 'broken')
      })
      return traces.find().length
    })
    expect(Math.max(...(await Promise.all(sizes)))).toBeLessThanOrEqual(12)
    expect(traces.find().length).toBeLessThanOrEqual(9)
    expect(namesOf(traces, { failed: true })).toContain('work 297')
  }),
)

it(
  'TR-5: spans, attributes and events are limited, and secrets cannot be read or searched',
  recording({}, async ({ node }, traces) => {
    await span(node, 'large', async ({ set }) => {
      set('accessToken', 'hunter2')
      for (let count = 0; count < 200; count++) {
        set(`a${count}`, 'x'.repeat(300))
        node.observer.event('sagaBegun', { saga: 'order', id: 'a', version: 1 })
        await span(node, 'child', nothing)
      }
    })
    const { spans = [], dropped } = traces.read(traces.find()[0]?.traceId ?? '') ?? {}
    const { attributes = {}, events = [] } = spans[0] ?? {}
    expect([spans.length, dropped, Object.keys(attributes).length, events.length]).toEqual([
      128, 73, 32, 8,
    ])
    expect(attributes).toMatchObject({ accessToken: '[redacted]', a0: `${'x'.repeat(255)}…` })
    expect(traces.find({ text: 'hunter2' })).toEqual([])
  }),
)

it(
  'TR-3: processes with one share record the same traces',
  recording({ sampleShare: 0.1 }, async ({ node, another }, traces) => {
    expect(() => another({ observe: [traces] })).toThrow('one for each')
    const theirs = traceRecorder({ sampleShare: 0.1 })
    const other = another({ observe: [theirs] })
    for (let count = 0; count < 300; count++) {
      await span(node, 'call', ({ traceparent: parent }) =>
        other.observer.span('serve', { kind: 'server', parent }, nothing),
      )
    }
    await other.stop()
    const idsOf = ({ find }: TraceRecorder) =>
      new Set(find({ limit: 100 }).map(({ traceId }) => traceId))
    expect(idsOf(theirs)).toEqual(idsOf(traces))
    expect(Math.abs(idsOf(traces).size - 30)).toBeLessThan(28)
  }),
)

it('TR-1: tracestate is cleaned, shortened or ignored as the standard says', () => {
  const members = (count: number, length: number) =>
    Array.from({ length: count }, (_, index) => `k${index}=${'v'.repeat(length)}`).join()
  expect(readTracestate('a=1 ,\t, 7t@sys= b')).toBe('a=1,7t@sys= b')
  expect(readTracestate(`big=${'v'.repeat(200)},${members(6, 100)}`)).toBe(members(4, 100))
  for (const header of [
    '',
    'A=1',
    'a',
    'a=',
    'a=b=c',
    'a=é',
    'a=1,a=2',
    'a=1\r\nb',
    members(33, 1),
  ]) {
    expect(readTracestate(header), header).toBeUndefined()
  }
})
