/**
 * Parses the response of an OTLP receiver, in JSON or protobuf: a partial success, the reason for a refusal, and when to
 * retry.
 */
import { parseFields } from '../../../core/runtime/framing/protobuf.ts'
import type { HttpClientResponse } from '../../../core/runtime/network.ts'

export interface ExportResponse {
  /** The number of records that a partial success rejects. */
  readonly rejected: number
  /** The receiver's message, or empty. */
  readonly reason: string
  /** A web page, such as the login of a proxy, does not come from a receiver. */
  readonly isPage: boolean
}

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
