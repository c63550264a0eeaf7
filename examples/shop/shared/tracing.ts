/**
 * Tracing of the shop. `HOLDFAST_SHOP_OBSERVE=traces` records every request for the console, and
 * `HOLDFAST_SHOP_ZIPKIN=http://127.0.0.1:9411` exports every request through OpenTelemetry's SDK.
 */
import process from 'node:process'
import type { ServiceContext } from 'holdfast/cli'
import type { Observer } from 'holdfast/observability'

export async function tracersOf(context: ServiceContext): Promise<Partial<Observer>[]> {
  const { HOLDFAST_SHOP_OBSERVE: observed = '', HOLDFAST_SHOP_ZIPKIN: zipkin } = process.env
  const tracers = zipkin ? [await exporting(context, zipkin)] : []
  if (!observed.split(',').includes('traces')) return tracers
  const { traceRecorder } = await import('holdfast/observability')
  return [...tracers, traceRecorder()]
}

async function exporting(
  { service, onStop }: ServiceContext,
  zipkin: string,
): Promise<Partial<Observer>> {
  const api = await import('@opentelemetry/api')
  const { AsyncLocalStorageContextManager } = await import('@opentelemetry/context-async-hooks')
  const { ZipkinExporter } = await import('@opentelemetry/exporter-zipkin')
  const { resourceFromAttributes } = await import('@opentelemetry/resources')
  const { BasicTracerProvider, BatchSpanProcessor } = await import('@opentelemetry/sdk-trace-base')
  const { openTelemetry } = await import('holdfast/observability')
  const provider = new BasicTracerProvider({
    resource: resourceFromAttributes({ 'service.name': service }),
    spanProcessors: [new BatchSpanProcessor(new ZipkinExporter({ url: `${zipkin}/api/v2/spans` }))],
  })
  api.context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
  api.trace.setGlobalTracerProvider(provider)
  // It runs after the node has stopped, and sends the last spans if Zipkin is there.
  onStop(() => provider.shutdown().catch(() => {}))
  return openTelemetry(api)
}
