/**
 * Tracing of the shop. `HOLDFAST_SHOP_OBSERVE=traces` records every request for the console, and
 * `HOLDFAST_SHOP_ZIPKIN=http://127.0.0.1:9411` exports every request through OpenTelemetry's SDK.
 */
import process from 'node:process'
import type { ServiceContext } from 'holdfast/cli'
import {
  type Observer,
  openTelemetry,
  type SpanOptions,
  silentObserver,
  type TraceRecorder,
  traceRecorder,
} from 'holdfast/observability'

export async function tracersOf(context: ServiceContext): Promise<Partial<Observer>[]> {
  const { HOLDFAST_SHOP_OBSERVE: observed = '', HOLDFAST_SHOP_ZIPKIN: zipkin } = process.env
  const tracers = zipkin ? [await exporting(context, zipkin)] : []
  if (!observed.split(',').includes('traces')) return tracers
  return [...tracers, withoutPolls(traceRecorder({ tracesMax: 1_000 }))]
}

const polledPaths = ['/api/admin/overview', '/api/admin/refunds', '/api/invariants']

/** The shop's page polls every second, and those traces would push the orders out of the recorder. */
function withoutPolls(recorder: TraceRecorder): Partial<Observer> {
  function isPoll({ attributes = {}, parent }: SpanOptions): boolean {
    if (polledPaths.includes(String(attributes['url.path']))) return true
    // The calls that a poll makes belong to no trace, in the caller and in the callee.
    const isInTrace = parent !== undefined || recorder.logFields().trace_id !== undefined
    return attributes['rpc.method'] !== undefined && !isInTrace
  }
  return {
    ...recorder,
    span: (name, options, work, outer) =>
      (isPoll(options) && outer?.traceparent === undefined ? silentObserver : recorder).span(
        name,
        options,
        work,
        outer,
      ),
  }
}

async function exporting(
  { service, onStop }: ServiceContext,
  zipkin: string,
): Promise<Partial<Observer>> {
  const api = await import('@opentelemetry/api')
  const { AsyncLocalStorageContextManager } = await import('@opentelemetry/context-async-hooks')
  const { ZipkinExporter } = await import('@opentelemetry/exporter-zipkin')
  const { resourceFromAttributes } = await import('@opentelemetry/resources')
  const { TracerProvider, BatchSpanProcessor } = await import('@opentelemetry/sdk-trace')
  const provider = new TracerProvider({
    resource: resourceFromAttributes({ 'service.name': service }),
    spanProcessors: [
      new BatchSpanProcessor({ exporter: new ZipkinExporter({ url: `${zipkin}/api/v2/spans` }) }),
    ],
  })
  api.context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
  api.trace.setGlobalTracerProvider(provider)
  // It runs after the node has stopped, and sends the last spans if Zipkin is there.
  onStop(() => provider.shutdown().catch(() => {}))
  return openTelemetry(api)
}
