/**
 * What the OTLP transports share: the log records of a batch, and the receiver's answer.
 */
import type { HttpClientResponse } from '../../../core/runtime/network.ts'
import type { Batch } from '../batch-reader.ts'
import { unwrapLine } from '../formats/envelopes.ts'
import { levels, processOf } from '../line-parser.ts'

/** In 2262. OTLP has 64 bits for the nanoseconds, which a receiver may read as signed. */
const latestMs = 9_223_372_036_854

export type Attributes = Readonly<Record<string, string>>

export interface LogRecords {
  readonly resource: Attributes
  readonly observedMs: number
  readonly records: readonly {
    readonly atMs: number
    readonly severityNumber: number
    readonly severityText: string
    readonly body: string
    readonly traceId: string | undefined
    readonly attributes: Attributes
  }[]
}

export interface OtlpTransport {
  /** Exports must not overlap. */
  readonly isSerial: boolean
  /** Resolves with the response, whatever its status. Rejects if there was none. */
  post(records: LogRecords): Promise<HttpClientResponse>
}

export const answerBytesMax = 65_536

export function toLogRecords(batch: Batch, namespace: string, machine: string): LogRecords {
  const { lines, stream, file, service, atMs } = batch
  return {
    resource: {
      'service.namespace': namespace,
      'service.name': service ?? processOf(file),
      'host.name': machine,
    },
    observedMs: atMs,
    records: lines.map(({ raw, position, parsed, orderMs }) => {
      const { text, stream: output } = unwrapLine(raw)
      return {
        atMs: parsed.atMs !== undefined && parsed.atMs <= latestMs ? parsed.atMs : orderMs,
        severityNumber: 5 + 4 * levels.indexOf(parsed.level),
        severityText: parsed.level,
        body: text,
        traceId: parsed.trace,
        attributes: {
          'log.file.path': file,
          'log.record.uid': `${stream}-${position}`,
          ...(output && { 'log.iostream': output }),
        },
      }
    }),
  }
}
