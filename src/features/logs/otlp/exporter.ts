/**
 * Exports batches of lines over OTLP, and decides from each response what is delivered, dropped or retried. Delivery is at
 * least once, and `log.record.uid` identifies duplicates.
 */
import {
  ConfigurationError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { parseFields } from '../../../core/runtime/framing/protobuf.ts'
import { retryAfterMs } from '../../../core/runtime/http/retry-after.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import type { HttpClientResponse, Network } from '../../../core/runtime/network.ts'
import type { Batch } from '../batch-reader.ts'
import type { OtlpTarget } from './target.ts'
import { createExportThrottle } from './throttle.ts'
import {
  type Attributes,
  answerBytesMax,
  type LogRecords,
  type OtlpTransport,
  toLogRecords,
} from './transport.ts'

export interface OtlpExporter {
  /** @throws {ConfigurationError} the protocol's package is missing. */
  open(): Promise<unknown>
  /** Rejects if the batch must be sent again. A call with the same object continues after the lines that were delivered. */
  send(batch: Batch): Promise<void>
  /** The time left until the receiver accepts requests again. */
  pauseMs(): number
}

interface Progress {
  /** The lines that are still to be sent, in order. A piece that the receiver refuses is split. */
  readonly pieces: Batch['lines'][]
  /** The number of 429 responses since the last delivery. */
  throttles: number
}

class RateLimitedError extends UnavailableError {}

/** A rate limiter never admits a request above its burst size, so one that is throttled this often gets smaller. */
const throttlesMax = 2

export function otlpExporter(
  { runtime, observer, namespace }: HoldfastNode,
  { name, machine, ...target }: OtlpTarget & { name: string; machine: string },
  signal: AbortSignal,
): OtlpExporter {
  const { clock, network } = runtime
  const receiver = `the OTLP receiver at ${new URL(target.url).host}`
  const open = openOnce(async (): Promise<OtlpTransport> => {
    if (target.protocol !== 'http/protobuf') return jsonTransport(network, target, signal)
    return (await import('./sdk-transport.ts')).sdkTransport(target)
  })
  const throttle = createExportThrottle(runtime)
  const unfinished = new WeakMap<Batch, Progress>()
  /** The last request of those that go one at a time. */
  let previous: Promise<unknown> = Promise.resolve()
  let lastWarning = ''

  /** Only 400 and 413 blame the lines. After any other failure, such as a wrong password, they wait in their file. */
  async function post(
    transport: OtlpTransport,
    batch: Batch,
  ): Promise<ExportResponse & { isRefused: boolean }> {
    await throttle.ready(signal)
    const response = await transport.post(toLogRecords(batch, namespace, machine))
    const { status } = response
    const result = parseExportResponse(response)
    const reason = redactReason(result.reason, target)
    const isRefused = (status === 400 || status === 413) && batch.lines.length > 0
    const isAccepted = status < 300 && !result.isPage
    if (isAccepted) throttle.onAccepted()
    if (isRefused || isAccepted) return { ...result, reason, isRefused }
    const delayMs = retryAfterMs(response, clock.wallMs())
    const waitText = delayMs > 0 ? ` and asked to wait ${Math.ceil(delayMs / 1_000)} s` : ''
    const pageText = result.isPage ? ' with a web page' : ''
    const error = toStatusError(
      status,
      `${receiver} answered ${status}${pageText}${waitText}${reason && `: ${reason}`}`,
    )
    if (delayMs > 0 || status === 429 || status === 503) throttle.onThrottled(error, delayMs)
    throw error
  }

  async function postInTurn(batch: Batch): ReturnType<typeof post> {
    const transport = await open()
    // While the receiver throttles, one request at a time finds out whether that has ended.
    if (!transport.isSerial && !throttle.isThrottled()) return post(transport, batch)
    signal.throwIfAborted()
    const posted = previous.then(() => post(transport, batch))
    previous = Promise.allSettled([posted])
    return untilAborted(posted, signal)
  }

  /** The specification forbids sending the rejected lines again, and the answer does not say which they are. */
  function reportPartial({ lines, file: path }: Batch, { rejected, reason }: ExportResponse): void {
    if (rejected > 0) {
      const count = Math.min(rejected, lines.length)
      const place = { path, position: lines[0]?.position, lines: lines.length }
      observer.count('logLinesDropped', { name, reason: 'rejected' }, count)
      observer.event('logLinesRejected', { name, count, ...place, ...(reason && { reason }) })
    } else if (reason !== '' && reason !== lastWarning) {
      lastWarning = reason
      observer.event('logReceiverWarned', { name, reason })
    }
  }

  /**
   * Sends the lines in order, in requests that fit the throttle. A request that is refused is halved until the line to
   * blame is alone, and only that line is dropped.
   */
  async function send(batch: Batch): Promise<void> {
    if (batch.lines.length === 0) return
    const progress = unfinished.get(batch) ?? { pieces: [batch.lines], throttles: 0 }
    unfinished.set(batch, progress)
    const { pieces } = progress
    for (let piece = pieces[0]; piece !== undefined; piece = pieces[0]) {
      const lines = piece.slice(0, throttle.countFitting(piece))
      const result = await postInTurn({ ...batch, lines }).catch((error: unknown) => {
        if (!(error instanceof RateLimitedError)) throw error
        progress.throttles += 1
        if (progress.throttles >= throttlesMax) throttle.shrink(lines)
        throw error
      })
      progress.throttles = 0
      const next = [piece.slice(lines.length)]
      const half = lines.length >> 1
      if (!result.isRefused) reportPartial({ ...batch, lines }, result)
      else if (half > 0) next.unshift(lines.slice(0, half), lines.slice(half))
      else await drop({ ...batch, lines }, result)
      pieces.splice(0, 1, ...next.filter(({ length }) => length > 0))
    }
    unfinished.delete(batch)
  }

  async function drop(batch: Batch, { reason }: ExportResponse): Promise<void> {
    const { lines, file: path } = batch
    // This throws if the receiver refuses everything: then the line is not to blame.
    await postInTurn({ ...batch, lines: [] })
    observer.count('logLinesDropped', { name, reason: 'refused' })
    observer.event('logLineRefused', {
      name,
      path,
      position: lines[0]?.position,
      ...(reason && { reason }),
    })
  }

  return { send, open, pauseMs: throttle.leftMs }
}

function toStatusError(status: number, message: string): Error {
  if (status === 429) return new RateLimitedError(message)
  if (status === 408 || status === 503) return new UnavailableError(message)
  if (status >= 500) return new OutcomeUnknownError(message)
  return new ConfigurationError(`${message}; check the url, headers and protocol of otlp`)
}

/** One short line. A receiver may quote the credentials that it refuses. */
function redactReason(reason: string, { headers = {} }: OtlpTarget): string {
  const secrets = Object.values(headers).flatMap((value) => value.split(' '))
  return secrets
    .filter(({ length }) => length >= 8)
    .reduce((text, secret) => text.replaceAll(secret, '…'), reason)
    .replace(/[\s\p{Cc}]+/gu, ' ')
    .trim()
    .slice(0, 300)
}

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

/** OTLP/HTTP with JSON through `Runtime`, for programs that have no OpenTelemetry package, and for the simulator. */
function jsonTransport(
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

interface ExportResponse {
  /** The number of records that a partial success rejects. */
  readonly rejected: number
  /** The receiver's message, or empty. */
  readonly reason: string
  /** A web page, such as the login of a proxy, does not come from a receiver. */
  readonly isPage: boolean
}

/**
 * Parses the response of an OTLP receiver, in JSON or protobuf: a partial success, the reason for a refusal, and when to
 * retry.
 */
export function parseExportResponse({
  status,
  headers,
  body = new Uint8Array(),
}: HttpClientResponse): ExportResponse {
  const text = new TextDecoder().decode(body)
  const isPage = /^\s*<(!doctype html|html)/i.test(text)
  const isSuccess = status < 300
  try {
    const isProtobuf = headers['content-type']?.includes('protobuf')
    const [count, message] = isProtobuf
      ? parseProtobufBody(body, isSuccess)
      : parseJsonBody(text, isSuccess)
    const rejected = Number(count) > 0 ? Math.ceil(Number(count)) : 0
    return { rejected, reason: typeof message === 'string' ? message : '', isPage }
  } catch {
    // Receivers and proxies also answer in plain text, or with nothing. JSON that was cut off may still have the count.
    const [, count = 0] = /"rejected_?log_?records"\s*:\s*"?(\d+)/i.exec(text) ?? []
    const rejected = Number(count)
    return { rejected, reason: isPage || (isSuccess && rejected === 0) ? '' : text, isPage }
  }
}

/** `ExportLogsServiceResponse`, or the `Status` of a failure. */
function parseProtobufBody(body: Uint8Array, isSuccess: boolean): readonly [unknown, unknown] {
  const fields = isSuccess ? parseFields(body).messages(1).at(-1) : parseFields(body)
  return [isSuccess && fields?.count(1), fields?.text(2)]
}

function parseJsonBody(text: string, isSuccess: boolean): readonly [unknown, unknown] {
  const json = JSON.parse(text)
  if (!isSuccess) return [0, json.message ?? text]
  // Protobuf's JSON printers can also keep the names of the schema.
  const partial = json.partialSuccess ?? json.partial_success ?? {}
  return [
    partial.rejectedLogRecords ?? partial.rejected_log_records,
    partial.errorMessage ?? partial.error_message,
  ]
}
