/** The trace context on the real event loop, and beside OpenTelemetry's SDK. */

import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks'
import { EventEmitter } from 'node:events'
import { stat } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import { Readable } from 'node:stream'
import * as api from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace'
import { expect, it, onTestFinished } from 'vitest'
import { openTelemetry, span, traceRecorder } from '../../../../src/api/observability.ts'
import { hedge, policy } from '../../../../src/api/resilience.ts'
import { asyncContext } from '../../../../src/core/runtime/lifecycle/async-context.ts'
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

it('TR-2: the context says what AsyncLocalStorage says, in every kind of callback', async () => {
  const [context, storage] = [asyncContext<string>(), new AsyncLocalStorage<string>()]
  const server = createServer((socket) => socket.end('hello')).listen(0, '127.0.0.1')
  onTestFinished(() => {
    context.disable()
    storage.disable()
    server.close()
  })
  await new Promise((resolve) => server.once('listening', resolve))
  const seen: (string | undefined)[][] = []
  const inspect = () => void seen.push([context.getStore(), storage.getStore()])
  const within = <Result>(value: string, work: () => Result): Result =>
    storage.run(value, () => context.run(value, work, value))
  const foreign = within('foreign', () => AsyncResource.bind(inspect))
  const sources: ((then: () => void) => unknown)[] = [
    (then) => setTimeout(then),
    (then) => setImmediate(then),
    (then) => process.nextTick(then),
    (then) => queueMicrotask(then),
    (then) => stat('.', then),
    (then) => Promise.resolve().then(then),
    (then) => connect((server.address() as AddressInfo).port, '127.0.0.1').once('data', then),
  ]
  async function visit(name: string, depth: number): Promise<void> {
    const visits = sources.map(async (source, index) => {
      await new Promise<void>((resolve) => source(() => resolve(inspect())))
      inspect()
      foreign()
      inspect()
      expect(() => within('thrown', () => JSON.parse(''))).toThrow()
      const inner = depth > 0 && within(`${name}.${index}`, () => visit(`${name}.${index}`, 0))
      inspect()
      await inner
      inspect()
    })
    await Promise.all(visits)
  }
  await Promise.all(['a', 'b'].map((name) => within(name, () => visit(name, 1))))
  inspect()
  expect(seen.filter(([own, expected]) => own !== expected)).toEqual([])
  expect(new Set(seen.map(([own]) => own)).size).toBe(2 + 2 * sources.length + 2)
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
