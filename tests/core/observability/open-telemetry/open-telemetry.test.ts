import * as api from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import {
  AggregationTemporality,
  InMemoryMetricExporter,
  MeterProvider,
  PeriodicExportingMetricReader,
} from '@opentelemetry/sdk-metrics'
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { openTelemetry } from '../../../../src/core/observability/open-telemetry/open-telemetry.ts'
import {
  readTraceparent,
  writeTraceparent,
} from '../../../../src/core/observability/traceparent.ts'

const trace = '0af7651916cd43dd8448eb211c80319c'
const parent = `00-${trace}-b7ad6b7169203331-01`

describe('with the real SDK', () => {
  const exporter = new InMemorySpanExporter()
  const observer = openTelemetry(api)

  beforeEach(() => {
    const spanProcessors = [new SimpleSpanProcessor({ exporter })]
    api.context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
    api.trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors }))
  })
  afterEach(() => {
    exporter.reset()
    api.trace.disable()
    api.context.disable()
    api.metrics.disable()
  })

  it('TR-1: a consumer goes on in the trace of its producer', async () => {
    let sent: string | undefined
    await observer.span('send', { kind: 'producer', parent }, async ({ traceparent }) => {
      sent = traceparent
    })
    await observer.span('consume', { kind: 'consumer', parent: sent }, async ({ set }) => {
      set('attempt', 2)
      observer.event('leaseLost', { name: 'a', cause: 'late' })
    })
    const [send, consume] = exporter.getFinishedSpans()
    expect(send?.parentSpanContext).toMatchObject({ spanId: 'b7ad6b7169203331', isRemote: true })
    expect(consume?.spanContext().traceId).toBe(trace)
    expect(consume?.parentSpanContext?.spanId).toBe(send?.spanContext().spanId)
    expect(consume).toMatchObject({ kind: api.SpanKind.CONSUMER, attributes: { attempt: 2 } })
    expect(consume?.events).toMatchObject([
      { name: 'leaseLost', attributes: { level: 'warn', name: 'a', cause: 'late' } },
    ])
  })

  it('TR-2: a thousand spans at once each keep their own children', async () => {
    const one = (index: number): Promise<void> =>
      observer.span('outer', { attributes: { index } }, async () => {
        await Promise.resolve()
        await observer.span('inner', { attributes: { index } }, async () => {})
      })
    await Promise.all(Array.from({ length: 1_000 }, (_, index) => one(index)))
    const spans = exporter.getFinishedSpans()
    const outer = new Map(
      spans.flatMap((span) =>
        span.name === 'outer' ? [[span.attributes.index, span.spanContext().spanId]] : [],
      ),
    )
    const inner = spans.filter(({ name }) => name === 'inner')
    expect(inner).toHaveLength(1_000)
    for (const { attributes, parentSpanContext } of inner) {
      expect(parentSpanContext?.spanId).toBe(outer.get(attributes.index))
    }
  })

  it('what the work throws is passed on, and marks the span', async () => {
    const failing = observer.span('send', {}, async () => {
      throw new Error('refused')
    })
    await expect(failing).rejects.toThrow('refused')
    expect(exporter.getFinishedSpans()[0]?.status).toEqual({
      code: api.SpanStatusCode.ERROR,
      message: 'refused',
    })
  })

  it('counts and measures, also if the SDK starts later than the node', async () => {
    observer.count('leasesLost')
    const reader = new PeriodicExportingMetricReader({
      exporter: new InMemoryMetricExporter(AggregationTemporality.CUMULATIVE),
    })
    const provider = new MeterProvider({ readers: [reader] })
    api.metrics.setGlobalMeterProvider(provider)
    observer.count('leasesLost', { area: 'a' }, 2)
    observer.count('leasesLost', { area: 'a' })
    observer.measure('callMs', 12)
    observer.snapshot('queues/orders', async () => ({ ready: 7, oldestMs: 1_500 }))
    const { resourceMetrics } = await reader.collect()
    await provider.shutdown()
    const metrics = resourceMetrics.scopeMetrics.flatMap((scope) => scope.metrics)
    const named = (name) => metrics.find(({ descriptor }) => descriptor.name === name)
    expect(named('callMs').descriptor.unit).toBe('ms')
    expect(named('callMs').dataPoints[0].value.buckets.boundaries.at(-1)).toBeGreaterThan(60_000)
    expect(named('holdfast.queue_messages').dataPoints).toMatchObject([
      { value: 7, attributes: { queue: 'orders', state: 'ready' } },
    ])
    expect(named('holdfast.queue_oldest_seconds')).toMatchObject({
      descriptor: { unit: 's' },
      dataPoints: [{ value: 1.5 }],
    })
    expect(['leasesLost', 'callMs'].map(named)).toMatchObject([
      { descriptor: { name: 'leasesLost' }, dataPoints: [{ value: 3, attributes: { area: 'a' } }] },
      { descriptor: { name: 'callMs' }, dataPoints: [{ value: { sum: 12, count: 1 } }] },
    ])
  })

  it('nothing is passed on while there is no SDK', async () => {
    api.trace.disable()
    expect(await observer.span('send', {}, async (span) => span.traceparent)).toBeUndefined()
    expect(() => openTelemetry(undefined as never)).toThrow('openTelemetry() got no API')
  })
})

describe('traceparent', () => {
  it('TR-1: is read and written alike', () => {
    expect(writeTraceparent(readTraceparent(parent) ?? expect.fail())).toBe(parent)
    expect(readTraceparent(`cc-${parent.slice(3)}-later`)?.traceId).toBe(trace)
    expect(readTraceparent(parent.replace(/01$/, 'ff'))?.traceFlags).toBe(1)
  })

  it.each([
    undefined,
    '',
    `ff-${parent.slice(3)}`,
    `${parent}-more`,
    `cc-${parent.slice(3)}.more`,
    parent.toUpperCase(),
    parent.replace(trace, '0'.repeat(32)),
    parent.replace('b7ad6b7169203331', '0'.repeat(16)),
    ` ${parent}`,
    `${parent}\n`,
    'x'.repeat(10_000_000),
  ])('TR-1: malformed ones are ignored (%#)', (header) => {
    expect(readTraceparent(header)).toBeUndefined()
  })
})
