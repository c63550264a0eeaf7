/**
 * OTLP exporter: sends batches of lines as OTLP/HTTP with JSON. Delivery is at least once; `log.record.uid` names the repeats.
 */
import { InvalidArgumentError, OutcomeUnknownError } from '../../errors.ts'
import { requireGiven, requireOptions, requireText, shownValue } from '../../ports/arguments.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { Batch } from './batch-reader.ts'
import { levels, processOf } from './line-parser.ts'

export interface OtlpTarget {
  /** With its path: `http://localhost:4318/v1/logs`. */
  readonly url: string
  readonly headers?: Readonly<Record<string, string>>
}

export function requireOtlpTarget(subject: string, target: OtlpTarget): void {
  requireGiven(subject, target)
  const { url, headers = {} } = target
  requireText(`url of ${subject}`, url, 2_048)
  if (!/^https?:\/\//.test(url) || !URL.canParse(url)) {
    throw new InvalidArgumentError(
      `url of ${subject} is ${shownValue(url)}; expected one like http://localhost:4318/v1/logs`,
    )
  }
  requireOptions(`headers of ${subject}`, headers)
  for (const [name, value] of Object.entries(headers)) {
    if (/^[\w-]+$/.test(name) && typeof value === 'string' && /^[ -~]+$/.test(value)) continue
    throw new InvalidArgumentError(
      `header ${shownValue(name)} of ${subject} cannot be sent; expected a name and a value of printable ASCII`,
    )
  }
}

const attributes = (values: Readonly<Record<string, string>>) =>
  Object.entries(values).map(([key, stringValue]) => ({ key, value: { stringValue } }))

function bodyOf({ lines, stream, file, atMs }: Batch, namespace: string, machine: string): string {
  const logRecords = lines.map(({ raw, position, parsed, orderMs }) => ({
    timeUnixNano: `${Math.max(1, parsed.atMs ?? orderMs)}000000`,
    observedTimeUnixNano: `${atMs}000000`,
    severityNumber: 5 + 4 * levels.indexOf(parsed.level),
    severityText: parsed.level,
    body: { stringValue: raw },
    traceId: parsed.trace,
    attributes: attributes({ 'log.file.path': file, 'log.record.uid': `${stream}-${position}` }),
  }))
  const resource = {
    attributes: attributes({
      'service.namespace': namespace,
      'service.name': processOf(file),
      'host.name': machine,
    }),
  }
  return JSON.stringify({ resourceLogs: [{ resource, scopeLogs: [{ logRecords }] }] })
}

export function otlpExporter(
  { runtime, observer, namespace }: HoldfastNode,
  { name, machine, url, headers: given = {} }: OtlpTarget & { name: string; machine: string },
  signal: AbortSignal,
): (batch: Batch) => Promise<void> {
  const address = new URL(url).hostname.replace(/^\[|\]$/g, '')
  const headers = {
    ...Object.fromEntries(Object.entries(given).map(([key, value]) => [key.toLowerCase(), value])),
    'content-type': 'application/json',
  }

  /** Only 400 and 413 blame the lines. After any other failure, such as a wrong password, they wait in their file. */
  async function isAccepted(batch: Batch): Promise<boolean> {
    const body = bodyOf(batch, namespace, machine)
    const request = { url, address, headers, body, signal, timeoutMs: 30_000 }
    const { status } = await runtime.network.request({ method: 'POST', ...request })
    if (status >= 200 && status < 300) return true
    if ((status === 400 || status === 413) && batch.lines.length > 0) return false
    throw new OutcomeUnknownError(`the OTLP receiver at ${address} answered ${status}`)
  }

  return async function send(batch) {
    const { lines, file } = batch
    if (lines.length === 0 || (await isAccepted(batch))) return
    if (lines.length > 1) {
      await send({ ...batch, lines: lines.slice(0, lines.length >> 1) })
      return send({ ...batch, lines: lines.slice(lines.length >> 1) })
    }
    // This throws if the receiver refuses everything: then the line is not to blame.
    await isAccepted({ ...batch, lines: [] })
    observer.count('logLinesDropped', { name, reason: 'refused' })
    observer.event('logLineRefused', { name, path: file, position: lines[0]?.position })
  }
}
