/**
 * OTLP/HTTP with protobuf, through OpenTelemetry's exporter.
 *
 * Its result has neither a partial success nor a `Retry-After` beyond its own timeout. So the responses to its requests
 * are read from Node's diagnostics channel, where a mark in `User-Agent` identifies them.
 */
import { randomUUID } from 'node:crypto'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { ClientRequest, IncomingMessage } from 'node:http'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { ConfigurationError, OutcomeUnknownError } from '../../../core/errors/errors.ts'
import type { HttpClientResponse } from '../../../core/runtime/network.ts'
import type { OtlpTarget } from './target.ts'
import { answerBytesMax, type LogRecords, type OtlpTransport } from './transport.ts'

interface ExportResult {
  /** 0 is success. */
  readonly code: number
  readonly error?: unknown
}

/** The part of `OTLPLogExporter` that is used here. */
interface Exporter {
  export(records: object[], done: (result: ExportResult) => void): void
}

type ExporterClass = new (options: object) => Exporter

const responses = 'http.client.response.finish'

/** @throws {ConfigurationError} the package is missing. */
export async function sdkTransport({ url, headers }: OtlpTarget): Promise<OtlpTransport> {
  const userAgent = `holdfast (${randomUUID()})`
  const exporter = new (await loadExporterClass())({ url, headers, userAgent })
  return {
    isSerial: true,
    async post(records) {
      let lastResponse: (() => HttpClientResponse | undefined) | undefined
      const observe = (message: unknown): void => {
        const { request, response } = message as {
          readonly request: ClientRequest
          readonly response: IncomingMessage
        }
        if (`${request.getHeader('user-agent')}`.startsWith(userAgent))
          lastResponse = captureResponse(response)
      }
      subscribe(responses, observe)
      const { code, error: cause } = await new Promise<ExportResult>((resolve) =>
        exporter.export(sdkRecords(records), resolve),
      ).finally(() => unsubscribe(responses, observe))
      const result = lastResponse?.()
      if (result !== undefined) return result
      // A runtime without that channel.
      if (code === 0 && lastResponse === undefined) return { status: 200, headers: {} }
      const reason = errorMessage(cause ?? 'the response was cut off')
      throw new OutcomeUnknownError(`no answer from ${new URL(url).origin}: ${reason}`, { cause })
    },
  }
}

/**
 * Reads the response alongside the exporter.
 * @returns a function that gives it if it has arrived completely.
 */
function captureResponse(response: IncomingMessage): () => HttpClientResponse | undefined {
  const parts: Uint8Array[] = []
  let bytes = 0
  response.on('data', (part: Uint8Array) => {
    if (bytes < answerBytesMax) parts.push(part)
    bytes += part.length
  })
  return () => {
    if (!response.complete && bytes < answerBytesMax) return undefined
    const headers = Object.entries(response.headers).map(([name, value]) => [name, `${value}`])
    const body = Buffer.concat(parts)
    return { status: response.statusCode ?? 0, headers: Object.fromEntries(headers), body }
  }
}

const toHrTime = (ms: number) => [Math.floor(ms / 1_000), (ms % 1_000) * 1_000_000]

/** As `ReadableLogRecord` of the SDK, which groups records by the identity of their resource and scope. */
function sdkRecords({ resource, observedMs, records }: LogRecords): object[] {
  const shared = {
    resource: { attributes: resource },
    instrumentationScope: { name: 'holdfast' },
    hrTimeObserved: toHrTime(observedMs),
    droppedAttributesCount: 0,
  }
  return records.map(({ atMs, traceId, body, ...rest }) => ({
    ...shared,
    ...rest,
    body: body.toWellFormed(),
    hrTime: toHrTime(atMs),
    spanContext: traceId && { traceId },
  }))
}

async function loadExporterClass(): Promise<ExporterClass> {
  try {
    const loaded = await import('@opentelemetry/exporter-logs-otlp-proto' as string)
    return loaded.OTLPLogExporter ?? loaded.default.OTLPLogExporter
  } catch (cause) {
    const [reason] = errorMessage(cause).split('\n')
    throw new ConfigurationError(
      `the OTLP protocol "http/protobuf" needs a package: run "npm install @opentelemetry/exporter-logs-otlp-proto", or use "http/json" (${reason})`,
      { cause },
    )
  }
}
