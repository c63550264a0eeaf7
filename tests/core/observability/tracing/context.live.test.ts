/** The trace context on the real event loop, and beside OpenTelemetry's SDK. */

import { EventEmitter } from 'node:events'
import { Readable } from 'node:stream'
import * as api from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace'
import { expect, it, onTestFinished } from 'vitest'
import { openTelemetry, span, traceRecorder } from '../../../../src/api/observability.ts'
import { hedge, policy } from '../../../../src/api/resilience.ts'
import { holdfast } from '../../../../src/node/index.ts'
import { outline, traceId, traceparent, tracestate } from './fixture.ts'

it('TR-2: 10,000 interleaved requests keep their traces through timers, streams and emitters', async () => {
  const traces = traceRecorder()
  const node = holdfast({ namespace: 'test', observe: [traces] })
  onTestFinished(() => node.stop())
  const ids = Array.from({ length: 10_000 }, (_, index) => String(index + 1).padStart(32, '0'))
  const seen = ids.map((id, index) =>
    node.observer.span(
      'request',
      { kind: 'server', parent: traceparent.replace(traceId, id) },
      () =>
        new Promise((resolve) => {
          const inspect = () =>
            resolve(span(node, 'inner', async () => traces.logFields().trace_id))
          const emitter = new EventEmitter().on('read', inspect)
          setTimeout(() => Readable.from([1]).on('data', () => emitter.emit('read')), index % 7)
        }),
    ),
  )
  expect(await Promise.all(seen)).toEqual(ids)
})

it('TR-2: hedged attempts are siblings', async () => {
  const traces = traceRecorder()
  const node = holdfast({ namespace: 'test', observe: [traces] })
  onTestFinished(() => node.stop())
  const bank = policy(node, 'bank', [hedge({ delayMs: 1, budgetShare: 1 })])
  await node.observer.span('request', { parent: traceparent }, () =>
    bank.run(({ attempt }) =>
      span(node, 'ask', async () => attempt === 2 || new Promise(() => {})),
    ),
  )
  expect(outline(traces).slice(2)).toEqual(['..ask', '..ask'])
})

it('TR-1: the SDK gets tracestate, links and status, and the recorder has the same ids', async () => {
  const exporter = new InMemorySpanExporter()
  api.context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
  api.trace.setGlobalTracerProvider(
    new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }),
  )
  const traces = traceRecorder()
  const node = holdfast({ namespace: 'test', observe: [traces, openTelemetry(api)] })
  onTestFinished(() => {
    api.trace.disable()
    api.context.disable()
    return node.stop()
  })
  await node.observer.span(
    'GET',
    { kind: 'server', parent: traceparent, tracestate },
    async (own) => {
      expect(await span(node, 'inner', async (inner) => inner.tracestate)).toBe(tracestate)
      await node.observer.span('batch', { kind: 'consumer', links: [traceparent] }, async () => {})
      own.rename?.('GET /')
      own.set('error.type', '503')
    },
  )
  const [inner, batch, request] = exporter.getFinishedSpans()
  expect(request).toMatchObject({ name: 'GET /', status: { code: api.SpanStatusCode.ERROR } })
  expect(batch).toMatchObject({ parentSpanContext: undefined, links: [{ context: { traceId } }] })
  expect(traces.read(batch?.spanContext().traceId ?? '')?.spans).toHaveLength(1)
  expect(traces.read(traceId)?.spans).toMatchObject([
    { id: request?.spanContext().spanId, name: 'GET /', error: '503' },
    { id: inner?.spanContext().spanId, parentId: request?.spanContext().spanId },
  ])
})
