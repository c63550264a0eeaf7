/**
 * OTLP/HTTP with JSON through `Runtime`, for programs that have no OpenTelemetry package, and for the simulator.
 */
import type { Network } from '../../../core/runtime/network.ts'
import type { OtlpTarget } from './target.ts'
import {
  type Attributes,
  answerBytesMax,
  type LogRecords,
  type OtlpTransport,
} from './transport.ts'

const toKeyValues = (values: Attributes) =>
  Object.entries(values).map(([key, stringValue]) => ({ key, value: { stringValue } }))

function encodeBody({ resource, observedMs, records }: LogRecords): string {
  const logRecords = records.map(({ atMs, body, attributes, ...rest }) => ({
    timeUnixNano: `${atMs}000000`,
    observedTimeUnixNano: `${observedMs}000000`,
    ...rest,
    body: { stringValue: body },
    attributes: toKeyValues(attributes),
  }))
  return JSON.stringify({
    resourceLogs: [
      { resource: { attributes: toKeyValues(resource) }, scopeLogs: [{ logRecords }] },
    ],
  })
}

export function jsonTransport(
  network: Network,
  { url, headers: custom = {} }: OtlpTarget,
  signal: AbortSignal,
): OtlpTransport {
  const address = new URL(url).hostname.replace(/^\[|\]$/g, '')
  const headers = {
    ...Object.fromEntries(Object.entries(custom).map(([key, value]) => [key.toLowerCase(), value])),
    'content-type': 'application/json',
  }
  const request = { url, address, headers, signal, answerBytesMax, timeoutMs: 30_000 }
  return {
    isSerial: false,
    post: (records) => network.request({ method: 'POST', ...request, body: encodeBody(records) }),
  }
}
